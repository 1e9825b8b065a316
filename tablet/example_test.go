package tablet_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/tablet"
)

var tripSchema = arrow.NewSchema([]arrow.Field{
	{Name: "city", Type: arrow.BinaryTypes.String},
	{Name: "fare", Type: arrow.PrimitiveTypes.Float64},
}, nil)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func trips(json string) arrow.RecordBatch {
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, tripSchema, strings.NewReader(json))
	return must(rows, err)
}

func Example() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "tablets"))
	defer func() { _ = os.RemoveAll(dir) }()

	store := must(tablet.Open(ctx, dir, tablet.Options{}))
	defer func() { _ = store.Close(ctx) }()
	rides := must(store.Tablet(ctx, "rides", tablet.Config{Schema: tripSchema}))

	appended := must(rides.Append(ctx, trips(`[{"city": "Bergen", "fare": 12.5}, {"city": "Osaka", "fare": 8}]`), tablet.AppendOptions{}))
	fmt.Println("durable up to offset", appended.Last)

	for batch, err := range rides.Read(ctx, 1, tablet.End, tablet.ReadOptions{Columns: []string{"city"}}) {
		fmt.Println(must(batch, err).Offset, batch.Rows.Column(0))
	}
	// Output:
	// durable up to offset 1
	// 1 ["Osaka"]
}

// A writer that does not know whether its append was stored sends it again, also to a later process.
func ExampleStore_NewWriterID() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "tablets"))
	defer func() { _ = os.RemoveAll(dir) }()

	var options tablet.AppendOptions
	for range 2 {
		store := must(tablet.Open(ctx, dir, tablet.Options{}))
		if options.Writer == 0 {
			options.Writer = must(store.NewWriterID(ctx))
		}
		rides := must(store.Tablet(ctx, "rides", tablet.Config{Schema: tripSchema}))
		appended := must(rides.Append(ctx, trips(`[{"city": "Bergen", "fare": 12.5}]`), options))
		fmt.Println(appended.First, appended.Duplicate)
		if err := store.Close(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 0 false
	// 0 true
}

// A reader follows a changelog.
func ExampleTablet_WaitPast() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "tablets"))
	defer func() { _ = os.RemoveAll(dir) }()
	store := must(tablet.Open(ctx, dir, tablet.Options{}))
	defer func() { _ = store.Close(ctx) }()

	fares := must(store.Tablet(ctx, "fares", tablet.Config{Schema: tripSchema, PrimaryKey: []string{"city"}}))
	update := tablet.AppendOptions{Changes: []tablet.Change{tablet.UpdateBefore, tablet.UpdateAfter}}
	must(fares.Submit(ctx, trips(`[{"city": "Osaka", "fare": 8}, {"city": "Osaka", "fare": 9}]`), update))

	for next := int64(0); next < 2; {
		must(fares.WaitPast(ctx, next, time.Minute))
		for batch, err := range fares.Read(ctx, next, tablet.End, tablet.ReadOptions{}) {
			next = must(batch, err).Next()
			for row := range int(batch.Rows.NumRows()) {
				fmt.Println(batch.Change(row), batch.Rows.Column(1).ValueStr(row))
			}
		}
	}
	// Output:
	// -U 8
	// +U 9
}

func ExampleTablet_AppendEncoded() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "tablets"))
	defer func() { _ = os.RemoveAll(dir) }()
	store := must(tablet.Open(ctx, dir, tablet.Options{}))
	defer func() { _ = store.Close(ctx) }()
	source := must(store.Tablet(ctx, "trips", tablet.Config{Schema: tripSchema}))
	must(source.Append(ctx, trips(`[{"city": "Bergen", "fare": 12.5}, {"city": "Osaka", "fare": 8}]`), tablet.AppendOptions{}))

	// The copy continues at the end of the target, so it stores each row once however often it is interrupted.
	target := must(store.Tablet(ctx, "copy", tablet.Config{Schema: source.Schema()}))
	for batch, err := range source.Read(ctx, target.Offsets().LogEnd, tablet.End, tablet.ReadOptions{Encoded: true}) {
		batch = must(batch, err)
		appended := must(target.AppendEncoded(ctx, &batch.Offset, batch.Encoded))
		fmt.Println("copied", batch.Header.RecordCount, "rows to offset", appended[0].First)
	}
	// Output:
	// copied 2 rows to offset 0
}
