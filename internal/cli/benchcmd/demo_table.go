package benchcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	tripsTable = "trips"
	batchRows  = 20_000
)

// DemoTable writes rows to a new table over Flight, reads them back, compares every value, and prints the first few.
func DemoTable(ctx context.Context, out io.Writer, flight string, rows int64) error {
	client, err := tableclient.Dial(flight)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	if _, err := client.CreateTable(ctx, tripsTable, sampledata.TripSchema, protocol.Options{}); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "\ntable %s over Arrow Flight on %s; every row is in the object store before it is acknowledged\n", tripsTable, flight)
	w, err := client.NewWriter(ctx, tripsTable, tableclient.WriterOptions{})
	if err != nil {
		return err
	}
	bar := render.NewProgress(out, "written", rows)
	for done := int64(0); done < rows && err == nil; done += batchRows {
		err = w.Write(sampledata.Trips(done, min(batchRows, rows-done)))
		bar.Set(w.Acknowledged())
	}
	if err := cmp.Or(err, w.Close()); err != nil {
		return err
	}
	bar.Finish(w.Acknowledged())
	return verifyTable(ctx, out, client, rows)
}

func verifyTable(ctx context.Context, out io.Writer, client *tableclient.Client, rows int64) error {
	bar := render.NewProgress(out, "verified", rows)
	r, err := client.Read(ctx, tripsTable, tableclient.ReadOptions{})
	if err != nil {
		return err
	}
	defer r.Release()
	head, err := tableexport.New(out, "table", r.Schema(), tableexport.Options{})
	var done int64
	for err == nil && r.Next() {
		batch := r.RecordBatch()
		for i, want := range sampledata.Trips(done, batch.NumRows()).Columns() {
			if !array.Equal(want, batch.Column(i)) {
				return fmt.Errorf("column %s differs from what was written, after row %d", batch.ColumnName(i), done)
			}
		}
		if done == 0 {
			err = head.Write(batch.NewSlice(0, min(3, batch.NumRows())))
		}
		done += batch.NumRows()
		bar.Set(done)
	}
	if err := cmp.Or(err, r.Err()); err != nil {
		return err
	}
	bar.Finish(done)
	if done != rows {
		return fmt.Errorf("read %d rows of %d", done, rows)
	}
	if err := head.Close(); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%s came back exactly once, in order and unchanged\n", render.Plural(rows, "row"))
	return err
}
