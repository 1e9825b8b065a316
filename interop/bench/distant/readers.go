package main

import (
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// reader follows the log from its start, and calls each with the time at which a record was sent, until that returns false.
type reader func(ctx context.Context, node *server.Server, each func(sent time.Time) bool) error

var tableSchema = arrow.NewSchema([]arrow.Field{
	{Name: "sent", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, // ns since 1970
	{Name: "value", Type: arrow.BinaryTypes.Binary, Nullable: true},
}, nil)

func createTable(ctx context.Context, node *server.Server) error {
	client, err := tableclient.Dial(node.FlightAddr())
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.CreateTable(ctx, name, tableSchema, protocol.Options{})
	return err
}

func readTopic(ctx context.Context, node *server.Server, each func(time.Time) bool) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Addr()), kgo.ConsumeTopics(name), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			if r.Value != nil && !each(r.Timestamp) {
				return nil
			}
		}
	}
}

func readTable(ctx context.Context, node *server.Server, each func(time.Time) bool) error {
	client, err := tableclient.Dial(node.FlightAddr())
	if err != nil {
		return err
	}
	defer client.Close()
	rows, err := client.Read(ctx, name, tableclient.ReadOptions{Follow: true})
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		for _, sent := range rows.RecordBatch().Column(0).(*array.Int64).Int64Values() {
			if !each(time.Unix(0, sent)) {
				return nil
			}
		}
	}
	return rows.Err()
}
