package benchcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableBench is one run of bench write or bench read.
type tableBench struct {
	client          *tableclient.Client
	table           string
	options         protocol.Options
	rows, batchRows int64
	columns         []string
	keep, sync      bool
}

// tableResult counts bytes as uncompressed Arrow buffers.
type tableResult struct {
	Table          string  `json:"table"`
	Rows           int64   `json:"rows"`
	Bytes          int64   `json:"bytes"`
	Seconds        float64 `json:"seconds"`
	RowsPerSecond  int64   `json:"rows_per_second"`
	BytesPerSecond int64   `json:"bytes_per_second"`
	P50            int64   `json:"p50_us,omitempty"`
	P99            int64   `json:"p99_us,omitempty"`
}

func (r *tableResult) add(rows arrow.RecordBatch) error {
	m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	r.Rows, r.Bytes = r.Rows+rows.NumRows(), r.Bytes+int64(m.Size())
	return err
}

func (r *tableResult) finish(began time.Time) {
	r.Seconds = max(time.Since(began), time.Microsecond).Seconds()
	r.RowsPerSecond, r.BytesPerSecond = int64(float64(r.Rows)/r.Seconds), int64(float64(r.Bytes)/r.Seconds)
}

func newBenchWrite() *cobra.Command {
	c, b := &cobra.Command{
		Use: "write", Short: "Write rows to a new table and measure the rate",
		Example: "  tidemark bench write --rows 10000000 --buckets 4\n  tidemark bench write --rows 1000 --batch-rows 1 --sync",
	}, &tableBench{}
	c.Flags().BoolVar(&b.sync, "sync", false, "wait until each batch is durable, and report that latency")
	return b.command(c, "wrote", b.write)
}

func newBenchRead() *cobra.Command {
	c, b := &cobra.Command{
		Use: "read", Short: "Read a table and measure the rate",
		Example: "  tidemark bench read --rows 10000000\n  tidemark bench read --table flights --columns carrier,dep_delay",
	}, &tableBench{}
	c.Flags().StringVarP(&b.table, "table", "t", "", "read all of this `TABLE` (default a new one, which is filled first)")
	c.Flags().StringSliceVar(&b.columns, "columns", nil, "read only these columns")
	cli.NameValue(c.Flags(), "columns", "COLUMN,...")
	b.command(c, "read", func(ctx context.Context) (tableResult, error) {
		if !c.Flags().Changed("table") {
			if _, err := b.write(ctx); err != nil {
				return tableResult{}, err
			}
		}
		return b.read(ctx)
	})
	for _, flag := range []string{"rows", "batch-rows", "buckets", "compression"} {
		c.MarkFlagsMutuallyExclusive("table", flag)
	}
	return c
}

func (b *tableBench) command(c *cobra.Command, verb string, measure func(context.Context) (tableResult, error)) *cobra.Command {
	server, output, flags := fclient.AddFlags(c), cli.AddOutputFlag(c), c.Flags()
	flags.Int64VarP(&b.rows, "rows", "n", 5_000_000, "write `N` rows of six columns")
	flags.Int64Var(&b.batchRows, "batch-rows", 20_000, "send `N` rows at a time")
	flags.Int32Var(&b.options.Buckets, "buckets", 1, "give the table `N` buckets")
	flags.BoolVar(&b.keep, "keep", false, "do not drop the new table")
	cli.AddWordFlag(c, &b.options.Compression, "compression", "", "how rows are sent and stored", "none", "lz4", "zstd")
	c.Args = cli.NoArguments
	c.RunE = func(c *cobra.Command, _ []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if b.rows < 1 || b.batchRows < 1 || b.batchRows > 1_000_000 {
			return cli.Usagef(c, "--rows is at least 1, and --batch-rows from 1 to 1000000")
		}
		return server.With(c, func(ctx context.Context, client *tableclient.Client) error {
			b.client = client
			r, err := b.onTable(ctx, measure)
			r.Table = b.table
			if err != nil {
				return err
			} else if asJSON {
				return render.WriteJSON(c.OutOrStdout(), r)
			}
			text := fmt.Sprintf("%s: %s %s (%s) in %.2f s: %s rows/s, %s/s", render.Text(r.Table), verb, render.Plural(r.Rows, "row"),
				render.Size(r.Bytes), r.Seconds, render.Count(r.RowsPerSecond), render.Size(r.BytesPerSecond))
			if b.sync {
				text += fmt.Sprintf("\na batch is durable in p50 %s, p99 %s", Micros(r.P50), Micros(r.P99))
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), text)
			return err
		})
	}
	return c
}

// onTable creates and drops a table around the measurement, unless one is named.
func (b *tableBench) onTable(ctx context.Context, measure func(context.Context) (tableResult, error)) (tableResult, error) {
	if b.table != "" {
		return measure(ctx)
	}
	b.table = "bench_" + strings.ToLower(rand.Text()[:8])
	if _, err := b.client.CreateTable(ctx, b.table, sampledata.TripSchema, b.options); err != nil {
		return tableResult{}, err
	}
	result, err := measure(ctx)
	if b.keep {
		return result, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), kclient.RequestTimeout)
	defer cancel()
	return result, errors.Join(err, b.client.DropTable(ctx, b.table))
}

func (b *tableBench) write(ctx context.Context) (r tableResult, err error) {
	w, err := b.client.NewWriter(ctx, b.table, tableclient.WriterOptions{})
	if err != nil {
		return r, err
	}
	batch, latencies := sampledata.Trips(0, min(b.batchRows, b.rows)), NewLatencies()
	began := time.Now()
	for r.Rows < b.rows && err == nil {
		rows, sent := batch.NewSlice(0, min(b.batchRows, b.rows-r.Rows)), time.Now()
		if err = cmp.Or(r.add(rows), w.Write(rows)); err == nil && b.sync {
			err = cmp.Or(w.Flush(), latencies.RecordValue(LatencyOf(sent)))
		}
	}
	err = cmp.Or(err, w.Close())
	r.finish(began)
	r.P50, r.P99 = latencies.ValueAtQuantile(50), latencies.ValueAtQuantile(99)
	return r, err
}

func (b *tableBench) read(ctx context.Context) (r tableResult, err error) {
	began := time.Now()
	reader, err := b.client.Read(ctx, b.table, tableclient.ReadOptions{Columns: b.columns})
	if err != nil {
		return r, err
	}
	defer reader.Release()
	for err == nil && reader.Next() {
		err = r.add(reader.RecordBatch())
	}
	r.finish(began)
	return r, cmp.Or(err, reader.Err())
}
