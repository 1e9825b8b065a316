package benchcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	ordersTopic = "orders"
	totalsTable = "city_totals"
	tick        = 200 * time.Millisecond
)

// DemoLive keeps a topic, two consumer groups and two tables busy until ctx ends. It continues the table that DemoTable filled with
// so many rows. Retention keeps the data small.
func DemoLive(ctx context.Context, kafka, flight string, rows int64) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(kafka), kgo.DefaultProduceTopic(ordersTopic))
	if err != nil {
		return err
	}
	defer producer.Close()
	settings := map[string]*string{"retention.ms": new("3600000"), "segment.ms": new("600000")}
	if _, err := kadm.NewClient(producer).CreateTopic(ctx, 6, 1, settings, ordersTopic); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return produceOrders(ctx, producer) })
	group.Go(func() error { return consume(ctx, kafka, "billing", 1000) })
	group.Go(func() error { return consume(ctx, kafka, "billing", 1000) })
	group.Go(func() error { return consume(ctx, kafka, "analytics", 42) }) // falls behind at every peak
	group.Go(func() error { return writeTrips(ctx, flight, rows) })
	return group.Wait()
}

func every(ctx context.Context, interval time.Duration, do func() error) error {
	for ticks := time.Tick(interval); ; {
		if err := do(); err != nil {
			return err
		}
		select {
		case <-ticks:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func produceOrders(ctx context.Context, producer *kgo.Client) error {
	items := []string{"anchor", "compass", "lantern", "oar", "rope", "sextant"}
	began, id := time.Now(), int64(9_007_199_254_740_993)
	return every(ctx, tick, func() error {
		records := make([]*kgo.Record, int(36+25*math.Sin(time.Since(began).Seconds()/15))+rand.N(9))
		for i := range records {
			id++
			records[i] = &kgo.Record{
				Key: fmt.Appendf(nil, "customer-%d", 1000+rand.N(500)),
				Value: fmt.Appendf(nil, `{"id":%d,"item":%q,"quantity":%d,"price":%.2f,"ship_to":{"city":%q,"express":%t}}`,
					id, items[rand.N(len(items))], 1+rand.N(5), 5+95*rand.Float64(), sampledata.Cities[rand.N(len(sampledata.Cities))], rand.N(4) == 0),
				Headers: []kgo.RecordHeader{{Key: "trace-id", Value: fmt.Appendf(nil, "%016x", rand.Uint64())}},
			}
		}
		return producer.ProduceSync(ctx, records...).FirstErr()
	})
}

func consume(ctx context.Context, kafka, group string, perTick int) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka), kgo.ClientID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics(ordersTopic),
		kgo.AutoCommitInterval(time.Second))
	if err != nil {
		return err
	}
	defer client.Close()
	return every(ctx, tick, func() error {
		client.PollRecords(ctx, perTick) // errors are expected: the user may delete or reset anything
		return nil
	})
}

// cityFares keeps the columns that the table of totals sums up.
func cityFares(trips arrow.RecordBatch) arrow.RecordBatch {
	s := trips.Schema()
	schema := arrow.NewSchema([]arrow.Field{s.Field(2), s.Field(3), s.Field(5)}, nil)
	return array.NewRecordBatch(schema, []arrow.Array{trips.Column(2), trips.Column(3), trips.Column(5)}, trips.NumRows())
}

func writeTrips(ctx context.Context, flight string, next int64) error {
	client, err := tableclient.Dial(flight)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // ends the writers too
	retention := (24 * time.Hour).Milliseconds()
	_, alterErr := client.AlterTable(ctx, tripsTable, protocol.Alteration{RetentionMs: &retention})
	_, createErr := client.CreateTable(ctx, totalsTable, cityFares(sampledata.Trips(0, 0)).Schema(), protocol.Options{
		PrimaryKey: []string{"city"}, Aggregates: map[string]string{"riders": "sum", "fare": "sum"}, RetentionMs: retention,
	})
	trips, tripsErr := client.NewWriter(ctx, tripsTable, tableclient.WriterOptions{})
	totals, totalsErr := client.NewWriter(ctx, totalsTable, tableclient.WriterOptions{})
	if err := cmp.Or(alterErr, createErr, tripsErr, totalsErr); err != nil {
		return err
	}
	return every(ctx, time.Second, func() error {
		rows := sampledata.Trips(next, 5)
		next += rows.NumRows()
		return cmp.Or(trips.Write(rows), totals.Write(cityFares(rows)), trips.Flush(), totals.Flush())
	})
}
