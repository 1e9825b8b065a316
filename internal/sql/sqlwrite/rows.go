package sqlwrite

import (
	"cmp"
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// rowWrite appends rows as any other writer does.
type rowWrite struct {
	ctx       context.Context
	table     *tablecatalog.Table
	converter *arrowcast.Converter
	writer    *tableservice.Writer
	submitted int64
	durable   int64 // written by the writer's goroutine, until it is closed
}

func (s *Service) newRowWrite(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema) (_ *rowWrite, err error) {
	w := &rowWrite{ctx: ctx, table: t}
	w.converter, err = s.firstAttempt().newRowConverter(schema, t, insertedColumns(t, schema))
	if err != nil {
		return nil, err
	}
	put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{t.Name}}
	w.writer, err = s.o.Tables.Writes.OpenWriter(ctx, put, w.converter.Schema(), tableservice.WriterOptions{Routed: w.count})
	return w, err
}

func (w *rowWrite) count(routed flightrpc.Routed) {
	for _, part := range routed.Buckets {
		w.durable += part.Rows
	}
}

func (w *rowWrite) Add(rows arrow.RecordBatch) error {
	if rows.NumRows() == 0 {
		return nil
	}
	return w.converter.Each(rows, func(converted arrow.RecordBatch) error {
		w.submitted += converted.NumRows()
		return w.writer.Write(w.ctx, tableservice.Input{Rows: converted})
	})
}

// close waits for the submitted rows. A failure of theirs comes first, since it may be the cause of the other.
func (w *rowWrite) close(cause error) error {
	w.writer.EndOfInput()
	err := w.writer.Close()
	if w.ctx.Err() != nil {
		return cmp.Or(cause, err)
	}
	return cmp.Or(err, cause)
}

func (w *rowWrite) Finish(cause error) (int64, error) {
	err := w.close(cause)
	if err == nil {
		return w.submitted, nil
	}
	outcome := fmt.Sprintf("Rows stored before that: %d", w.durable)
	switch {
	case w.submitted == 0:
		outcome = noRowStored
	case w.submitted > w.durable:
		outcome = fmt.Sprintf("Rows stored before that: at least %d, at most %d", w.durable, w.submitted)
	}
	return 0, failure(err, outcome, w.submitted > 0)
}
