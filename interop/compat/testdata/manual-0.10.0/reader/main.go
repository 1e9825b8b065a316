package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/tablet"
)

func main() {
	ctx := context.Background()
	reader := must(tablet.OpenReader(ctx, "tablets", tablet.ReaderOptions{}))
	defer reader.Close()
	trips := must(reader.Tablet(ctx, "trips"))

	next := trips.Offsets().LogStart
	for must(trips.WaitPast(ctx, next, 2*time.Second)) > next {
		for batch, err := range trips.Read(ctx, next, tablet.End, tablet.ReadOptions{}) {
			next = must(batch, err).Next()
			fmt.Println("offset", batch.Offset, batch.Rows.Columns())
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
