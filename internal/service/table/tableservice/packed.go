package tableservice

import (
	"context"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// WritePacked is [Writer.Write] for a message with the codec [arrowbatch.Packed] that nobody has validated. It stores that as it is,
// and unpacks only the columns whose values it must check, into memory from a pool that may be nil.
//
// It takes only a plain append to one bucket of a log, and no batch that is to be refused. If it reports false, nothing was
// stored: the caller must then decode the message and call Write, which has the other cases and the errors.
func (w *Writer) WritePacked(ctx context.Context, m arrowbatch.Message, info flightrpc.PutBatch, pool *bufpool.Pool) (isTaken bool, _ error) {
	if !w.mayStoreAsSent(m, info) {
		return false, nil
	}
	if err := w.admit(ctx, int(m.DecodedSize()), info); err != nil {
		return true, err
	}
	if err := w.followSchema(); err != nil {
		return true, err
	}
	checked, isValid := w.checkPacked(m, pool)
	defer pool.Put(checked.Space)
	if !isValid || w.checkForwarder(info) != nil {
		return false, nil
	}
	w.bulk.arrived(m.DecodedSize(), time.Now())
	wait, err := w.only.submitPacked(ctx, m, checked, info)
	if err != nil {
		if w.writes.access.dropped(w.only.bucket) {
			return false, nil
		}
		return true, err
	}
	return true, w.acknowledge(wait)
}

func (w *Writer) mayStoreAsSent(m arrowbatch.Message, info flightrpc.PutBatch) bool {
	switch {
	case w.only == nil || w.only.local == nil || w.writes.access.dropped(w.only.bucket):
		return false
	case w.table.Keyed() || w.table.Options.Compression != "" || !tablecatalog.HasPackedColumns(w.writes.meta.View()):
		return false
	case isForNodes(info) || info.Changes != nil || info.Omitted != nil || w.checkSequence(info) != nil:
		return false
	}
	return m.Rows > 0 && m.DecodedSize() <= maxMessageBytes && m.Size() <= maxMessageBytes
}

// checkPacked makes the checks of [Writer.appendBatch] on the rows.
func (w *Writer) checkPacked(m arrowbatch.Message, pool *bufpool.Pool) (_ arrowbatch.Checked, isValid bool) {
	schema, converter := w.binding.columns.Schema, w.binding.converter
	table, err := w.writes.catalog.ByID(w.table.ID) // the lake may be newer than the writer
	if err != nil || w.binding.toNewest != nil || !converter.KeepsColumns(w.binding.input) {
		return arrowbatch.Checked{}, false
	}
	keys := routing.PartitionColumns(table.Options.PartitionBy, schema)
	if table.Options.Buckets > 1 {
		keys = append(keys, table.Options.BucketKey...)
	}
	hasLake := table.Options.Lake && w.writes.lake != nil
	checked, err := m.CheckPacked(schema, func(i int) bool {
		f := schema.Field(i)
		return slices.Contains(keys, f.Name) || converter.ChecksTexts(i) || (hasLake && w.writes.lake.LimitsValues(f.Type))
	}, pool)
	if err != nil {
		return checked, false
	}
	for i, outline := range checked.Outlines {
		if outline != nil && outline.Nulls > 0 && !schema.Field(i).Nullable {
			return checked, false
		}
	}
	rows := checked.Unpacked
	return checked, fitsItsSchema(rows) && w.writes.checkLake(table.Options, rows) == nil && w.checkRouting(rows, w.only.bucket) == nil
}

// fitsItsSchema reports whether rows have no null and no text that their schema does not allow.
func fitsItsSchema(rows arrow.RecordBatch) bool {
	if rows.NumCols() == 0 {
		return true
	}
	converter, err := arrowcast.Exact(rows.Schema(), rows.Schema())
	if err == nil {
		_, err = converter.Convert(rows)
	}
	return err == nil
}

func (s *sink) submitPacked(ctx context.Context, m arrowbatch.Message, checked arrowbatch.Checked, info flightrpc.PutBatch) (durable, error) {
	if err := s.hold(ctx); err != nil {
		return nil, err
	}
	defer s.local.Release()
	batch, err := arrowbatch.Assemble(s.header(info), m, nil)
	if err != nil {
		return nil, err
	}
	return s.store(ctx, []arrowbatch.Batch{batch}, func(int) {
		s.writer.writes.statistics.OfferChecked(bucketID(s.bucket), batch, checked, s.writer.table.Newest())
	})
}
