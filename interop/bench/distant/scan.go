package main

import (
	"context"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
)

// coldScan reads everything after a restart, which empties the caches. It measures from the first record to the last.
func (b *bench) coldScan(ctx context.Context, fill func(context.Context, *server.Server, int) error, read reader) (string, error) {
	s := startStore()
	defer s.Close()
	node, err := b.startNode(ctx, s)
	if err != nil {
		return "", err
	}
	defer func() { _ = node.Kill() }()
	count := *scanBytes / recordBytes
	if err := fill(ctx, node, count); err != nil {
		return "", err
	}
	if err := node.Stop(ctx); err != nil {
		return "", err
	}
	if err := node.Start(ctx); err != nil {
		return "", err
	}
	var began time.Time
	var before distantstore.Requests
	seen := 0
	err = read(ctx, node, func(time.Time) bool {
		if seen == 0 {
			began, before = time.Now(), s.Since(distantstore.Requests{})
		}
		seen++
		return seen < count
	})
	bytes := int64(count) * recordBytes
	return fmt.Sprintf("| | %.1f | | %.4f", float64(bytes)/1e6/time.Since(began).Seconds(), s.Since(before).DollarsPerGiB(bytes)), err
}

func fillTopic(ctx context.Context, node *server.Server, count int) error {
	if err := createTopic(ctx, 1, node.Addr()); err != nil {
		return err
	}
	return produce(ctx, []string{node.Addr()}, unthrottled, count, func(*kgo.Record) {})
}

func fillTable(ctx context.Context, node *server.Server, count int) error {
	if err := createTable(ctx, node); err != nil {
		return err
	}
	client, err := tableclient.Dial(node.FlightAddr())
	if err != nil {
		return err
	}
	defer client.Close()
	w, err := client.NewWriter(ctx, name, tableclient.WriterOptions{})
	if err != nil {
		return err
	}
	builder := array.NewRecordBuilder(memory.DefaultAllocator, tableSchema)
	for _, value := range randomValues() {
		builder.Field(0).(*array.Int64Builder).Append(0)
		builder.Field(1).(*array.BinaryBuilder).Append(value)
	}
	rows := builder.NewRecordBatch()
	for written := 0; written < count; written += int(rows.NumRows()) {
		if err := w.Write(rows); err != nil {
			return err
		}
	}
	return w.Close()
}
