package main

import (
	"context"
	"errors"
	"log"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writer returns from write once every partition or bucket has acknowledged a record.
type writer struct {
	name  string
	write func() error
	close func()
}

func (s system) topicWriter(ctx context.Context, topic string, o ...kgo.Opt) (writer, error) {
	client, err := s.client(topic, o...)
	if err != nil {
		return writer{}, err
	}
	write := func() error {
		records := make([]*kgo.Record, partitions)
		for i := range records {
			records[i] = &kgo.Record{Partition: int32(i), Value: []byte("v")}
		}
		return client.ProduceSync(ctx, records...).FirstErr()
	}
	return writer{name: topic, write: write, close: client.Close}, nil
}

// tableWriter creates a primary-key table.
func (s system) tableWriter(ctx context.Context) (writer, error) {
	const name, keys = "rows", 20 * partitions // enough for every bucket
	client, err := tableclient.Dial(strings.Join([]string{s[0].FlightAddr(), s[1].FlightAddr(), s[2].FlightAddr()}, ","))
	if err != nil {
		return writer{}, err
	}
	schema := arrow.NewSchema([]arrow.Field{{Name: "key", Type: arrow.PrimitiveTypes.Int64}, {Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)
	if _, err := client.CreateTable(ctx, name, schema, protocol.Options{Buckets: partitions, PrimaryKey: []string{"key"}}); err != nil {
		return writer{}, errors.Join(err, client.Close())
	}
	table, err := client.NewWriter(ctx, name, tableclient.WriterOptions{})
	if err != nil {
		return writer{}, errors.Join(err, client.Close())
	}
	builder := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	var n int64
	write := func() error {
		n++
		for key := range int64(keys) {
			builder.Field(0).(*array.Int64Builder).Append(key)
			builder.Field(1).(*array.Int64Builder).Append(n)
		}
		if err := table.Write(builder.NewRecordBatch()); err != nil {
			return err
		}
		return table.Flush()
	}
	return writer{name: name, write: write, close: func() { _ = client.Close() }}, nil
}

// leadTime is how long the writers run before a fault, so that there is a WAL to recover.
const leadTime = time.Second

// longestWrites returns the longest write of each writer, from the start of a fault until after its end.
func longestWrites(writers []writer, fault func() error) ([]time.Duration, error) {
	for _, w := range writers { // connects
		if err := w.write(); err != nil {
			return nil, err
		}
	}
	longest := make([]time.Duration, len(writers))
	var ended atomic.Bool
	var all errgroup.Group
	for i, w := range writers {
		all.Go(func() error {
			for last := false; !last; time.Sleep(*writePause) {
				last = ended.Load()
				began := time.Now()
				if err := w.write(); err != nil {
					return err
				}
				took := time.Since(began)
				longest[i] = max(longest[i], took)
				if *trace && took > time.Second/2 {
					log.Println("a write to", w.name, "took", took)
				}
			}
			return nil
		})
	}
	time.Sleep(leadTime)
	err := fault()
	ended.Store(true)
	err = errors.Join(err, all.Wait())
	return longest, err
}
