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

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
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
	must(source.Append(ctx, trips(`[{"city": "Lima", "fare": 3}]`), tablet.AppendOptions{}))
	must(source.Append(ctx, trips(`[{"city": "Bergen", "fare": 12.5}, {"city": "Osaka", "fare": 8}]`), tablet.AppendOptions{}))
	check(source.Trim(ctx, 2))

	// A tablet begins at offset 0, so the copy's offsets are lower by that of the source's first batch. Save that number.
	start, encoded := source.Offsets().LogStart, tablet.ReadOptions{Encoded: true}
	shift := start
	for batch, err := range source.Read(ctx, start, tablet.End, encoded) {
		shift = must(batch, err).Offset
		break
	}

	// The copy continues at the end of the target, so it stores each row once however often it runs.
	target := must(store.Tablet(ctx, "copy", tablet.Config{Schema: source.Schema()}))
	for range 2 {
		from := max(start, target.Offsets().LogEnd+shift)
		for batch, err := range source.Read(ctx, from, tablet.End, encoded) {
			at := must(batch, err).Offset - shift
			must(target.AppendEncoded(ctx, &at, batch.Encoded))
		}
		check(target.Trim(ctx, start-shift))
	}

	for batch, err := range target.Read(ctx, target.Offsets().LogStart, tablet.End, tablet.ReadOptions{}) {
		fmt.Println(must(batch, err).Offset+shift, batch.Rows.Column(0))
	}
	// Output:
	// 2 ["Osaka"]
}

func ExampleTablet_AppendBytes() {
	ctx := context.Background()
	dir := must(os.MkdirTemp("", "tablets"))
	defer func() { _ = os.RemoveAll(dir) }()

	store := must(tablet.Open(ctx, dir, tablet.Options{})) // or "s3://bucket", with package tablet/s3
	events := must(store.Tablet(ctx, "events", tablet.Config{Schema: tablet.BytesSchema()}))
	must(events.AppendBytes(ctx, tablet.AppendOptions{}, []byte("paid"))) // durable from here on
	for batch, err := range events.Read(ctx, 0, tablet.End, tablet.ReadOptions{}) {
		fmt.Printf("%s\n", must(must(batch, err).Bytes()))
	}
	check(store.Close(ctx))
	// Output: [paid]
}
