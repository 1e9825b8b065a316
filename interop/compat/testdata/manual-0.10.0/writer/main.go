package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/tablet"
)

func main() {
	ctx := context.Background()
	schema := arrow.NewSchema([]arrow.Field{{Name: "city", Type: arrow.BinaryTypes.String}, {Name: "fare", Type: arrow.PrimitiveTypes.Float64}}, nil)
	store := must(tablet.Open(ctx, "tablets", tablet.Options{}))
	defer store.Close(ctx)
	trips := must(store.Tablet(ctx, "trips", tablet.Config{Schema: schema}))

	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"city": "Bergen", "fare": 12.5}, {"city": "Osaka", "fare": 8}]`))
	appended := must(trips.Append(ctx, must(rows, err), tablet.AppendOptions{}))
	fmt.Println("offsets", appended.First, "to", appended.Last, "are durable")

	for batch, err := range trips.Read(ctx, appended.First, tablet.End, tablet.ReadOptions{Columns: []string{"city"}}) {
		fmt.Println(must(batch, err).Rows.Column(0))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
