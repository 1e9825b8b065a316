package benchcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	salesTopic    = "sales"
	salesTable    = "shop.sales"
	maxSales      = 100_000
	ingestTimeout = 5 * time.Minute
)

// DemoIngest produces JSON records to a new topic, lets the server turn them into a table with a lake, and queries that.
func DemoIngest(ctx context.Context, out io.Writer, kafka, flight string, records int64) error {
	ctx, cancel := context.WithTimeout(ctx, ingestTimeout)
	defer cancel()
	records = min(records, maxSales)
	_, _ = fmt.Fprintf(out, "\nJSON from a Kafka producer to the topic %s; the server ingests it into the table %s\n", salesTopic, salesTable)
	err := produceSales(ctx, kafka, records)
	if err != nil {
		return err
	}
	client, err := tableclient.Dial(flight)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	spec := protocol.IngestionSpec{Name: salesTopic, Topic: salesTopic, Table: salesTable, Options: protocol.Options{Lake: true}}
	_, err = client.CreateIngestion(ctx, protocol.CreateIngestion{IngestionSpec: spec})
	if err != nil {
		return err
	}
	err = awaitIngestion(ctx, out, client, records)
	if err != nil {
		return err
	}
	rows, err := client.Count(ctx, salesTable, "")
	if err != nil {
		return err
	}
	if rows != records {
		return fmt.Errorf("the table has %d rows for %d records", rows, records)
	}
	err = printMatching(ctx, out, client, fmt.Sprintf("city = '%s' and quantity < 3", sampledata.Cities[0]))
	if err != nil {
		return err
	}
	lake, err := client.SyncTable(ctx, salesTable)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "it is also an Iceberg table, with %s in %s\n", render.Plural(rows, "row"), render.Plural(lake.Files, "Parquet file"))
	return err
}

func produceSales(ctx context.Context, kafka string, count int64) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(kafka), kgo.DefaultProduceTopic(salesTopic))
	if err != nil {
		return err
	}
	defer producer.Close()
	_, err = kadm.NewClient(producer).CreateTopic(ctx, 1, 1, nil, salesTopic)
	if err != nil {
		return err
	}
	records := make([]*kgo.Record, count)
	began := time.Now().UTC().Truncate(time.Second).Add(-time.Duration(count) * time.Second)
	for i := range records {
		at := began.Add(time.Duration(i) * time.Second).Format(time.RFC3339)
		city := sampledata.Cities[i%len(sampledata.Cities)]
		records[i] = &kgo.Record{Value: fmt.Appendf(nil, `{"id":%d,"at":%q,"city":%q,"quantity":%d,"price":%d.5}`, i, at, city, 1+i%7, 5+i%90)}
	}
	return producer.ProduceSync(ctx, records...).FirstErr()
}

func awaitIngestion(ctx context.Context, out io.Writer, client *tableclient.Client, records int64) error {
	bar := render.NewProgress(out, "ingested", records)
	for {
		state, err := client.DescribeIngestion(ctx, salesTopic)
		switch {
		case err != nil:
			return err
		case state.Errors > 0:
			return fmt.Errorf("the ingestion refused a record: %s", state.LastError)
		case state.Records >= records:
			bar.Finish(state.Records)
			return nil
		}
		bar.Set(state.Records)
		err = backoff.Sleep(ctx, 10*time.Millisecond)
		if err != nil {
			return fmt.Errorf("the ingestion is %s: %w", cmp.Or(state.Reason, state.State), err)
		}
	}
}

func printMatching(ctx context.Context, out io.Writer, client *tableclient.Client, filter string) error {
	_, _ = fmt.Fprintf(out, "its first rows where %s:\n", filter)
	r, err := client.Read(ctx, salesTable, tableclient.ReadOptions{Filter: filter, Limit: 3})
	if err != nil {
		return err
	}
	defer r.Release()
	table, err := tableexport.New(out, "table", r.Schema(), tableexport.Options{})
	if err != nil {
		return err
	}
	for err == nil && r.Next() {
		err = table.Write(r.RecordBatch())
	}
	return cmp.Or(err, r.Err(), table.Close())
}
