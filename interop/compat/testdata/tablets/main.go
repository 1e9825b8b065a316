// Command tablets opens the store in a directory, and runs the steps that its other arguments name.
// It is compiled against both the release and the current tree.
package main

import (
	"context"
	"fmt"
	"iter"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/tablet"
)

var (
	fields = []arrow.Field{
		{Name: "id", Type: arrow.PrimitiveTypes.Int64},
		{Name: "city", Type: arrow.BinaryTypes.String},
		{Name: "added", Type: arrow.PrimitiveTypes.Int32, Nullable: true},
	}
	firstSchema = arrow.NewSchema(fields[:2], nil)
	laterSchema = arrow.NewSchema(fields, nil)
)

// follow is set by reader.go, which compiles only from release 0.8.0 on.
var follow func(ctx context.Context, location string)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	// A store keeps its location, and a recording is opened elsewhere, years after it was written.
	check(os.Chdir(filepath.Dir(os.Args[1])))
	location := "/proc/self/cwd/" + filepath.Base(os.Args[1])
	if os.Args[2] == "follow" {
		follow(ctx, location)
		return
	}
	store := must(tablet.Open(ctx, location, tablet.Options{WriterTTL: 36500 * 24 * time.Hour}))
	s := session{ctx: ctx, store: store, tablets: map[string]*tablet.Tablet{}, writerFile: os.Args[1] + ".writer"}
	steps := map[string]func(){
		"create": s.create,
		"extend": s.extend,
		"retry":  s.retry,
		"print":  s.print,
		"close":  func() { check(store.Close(ctx)) },
		"exit":   func() { os.Exit(0) },
	}
	for _, name := range os.Args[2:] {
		steps[name]()
	}
}

type session struct {
	ctx        context.Context
	store      *tablet.Store
	tablets    map[string]*tablet.Tablet
	writerFile string
}

// open closes nothing, so that an exit leaves the appends in the write-ahead log.
func (s session) open(name string, c tablet.Config) *tablet.Tablet {
	if s.tablets[name] == nil {
		s.tablets[name] = must(s.store.Tablet(s.ctx, name, c))
	}
	return s.tablets[name]
}

// numbered returns the options of an append by the writer that create has saved.
func (s session) numbered(sequence int32) tablet.AppendOptions {
	id := must(strconv.Atoi(string(must(os.ReadFile(s.writerFile)))))
	return tablet.AppendOptions{Writer: tablet.WriterID(id), Sequence: sequence}
}

// create makes a log whose batch is large enough for byte planes, a changelog, and a tablet for extend to destroy.
func (s session) create() {
	check(os.WriteFile(s.writerFile, fmt.Append(nil, must(s.store.NewWriterID(s.ctx))), 0o600))
	rides := s.open("rides", tablet.Config{Schema: firstSchema})
	must(rides.Append(s.ctx, rows(firstSchema, 0, 600), s.numbered(0)))
	fares := s.open("shop.fares", tablet.Config{Schema: firstSchema, PrimaryKey: []string{"id"}})
	must(fares.Append(s.ctx, rows(firstSchema, 0, 1), tablet.AppendOptions{Changes: []tablet.Change{tablet.Insert}}))
	s.open("destroyed", tablet.Config{Schema: firstSchema})
}

func (s session) extend() {
	check(s.open("destroyed", tablet.Config{}).Destroy(s.ctx))
	rides := s.open("rides", tablet.Config{Schema: laterSchema})
	check(rides.Trim(s.ctx, 10))
	must(rides.Append(s.ctx, rows(laterSchema, 600, 602), s.numbered(1)))
	changes := []tablet.Change{tablet.UpdateBefore, tablet.UpdateAfter, tablet.Delete}
	must(s.open("shop.fares", tablet.Config{}).Append(s.ctx, rows(firstSchema, 0, 3), tablet.AppendOptions{Changes: changes}))
}

// retry repeats the writer's two appends and makes its third. Then a new writer appends, who must not get the same id.
func (s session) retry() {
	rides := s.open("rides", tablet.Config{Schema: laterSchema})
	for _, o := range []tablet.AppendOptions{s.numbered(0), s.numbered(1), s.numbered(2), {Writer: must(s.store.NewWriterID(s.ctx))}} {
		appended := must(rides.Append(s.ctx, rows(laterSchema, 0, 2), o))
		fmt.Println(appended.First, appended.Duplicate)
	}
}

func (s session) print() {
	for _, name := range s.store.Names() {
		printTablet(s.ctx, name, s.open(name, tablet.Config{}))
	}
}

// readable is a tablet or its follower.
type readable interface {
	Offsets() tablet.Offsets
	Schema() *arrow.Schema
	Read(ctx context.Context, from, to int64, o tablet.ReadOptions) iter.Seq2[tablet.Batch, error]
}

func printTablet(ctx context.Context, name string, t readable) {
	offsets := t.Offsets()
	fmt.Println(name, offsets.LogStart, offsets.HighWatermark, offsets.LogEnd)
	for _, field := range t.Schema().Fields() {
		fmt.Println(field.Name, field.Type, field.Nullable)
	}
	for batch, err := range t.Read(ctx, offsets.LogStart, tablet.End, tablet.ReadOptions{}) {
		check(err)
		fmt.Println("committed", batch.Committed.UnixMilli())
		for row := range int(batch.Rows.NumRows()) {
			line := []any{batch.Offset + int64(row), batch.Change(row)}
			for _, column := range batch.Rows.Columns() {
				line = append(line, column.ValueStr(row))
			}
			fmt.Println(line...)
		}
	}
}

func rows(schema *arrow.Schema, from, to int) arrow.RecordBatch {
	builder := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	for id := from; id < to; id++ {
		values := []string{fmt.Sprint(id), fmt.Sprint("city", id%7), fmt.Sprint(id)}
		for i, column := range builder.Fields() {
			check(column.AppendValueFromString(values[i]))
		}
	}
	return builder.NewRecordBatch()
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
