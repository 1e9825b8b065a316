package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// maxRejectedBytes leaves room in a batch for the other columns of the errors table.
const maxRejectedBytes = arrowbatch.MaxBytes - 64<<10

// errRejectedBefore keeps a record that fits now out of the table, or a replay would store it a second time.
var errRejectedBefore = errors.New("it did not fit when it was first read")

func (w *worker) errorsTable() replay.ErrorsTable { return w.errorsTables.of(w.def) }

func checkErrorsTable(t *tablecatalog.Table) error {
	if !replay.IsErrorsTable(t) {
		return invalid("table %q exists and is not an errors table", t.Name)
	}
	return nil
}

// pauseAt returns the change that pauses the ingestion at the first of some failures, or nil if they go to the errors table.
func (w *worker) pauseAt(records []convert.Record, failures []convert.Failure) func(*definition) {
	if !w.def.pausesOnError() {
		return nil
	}
	for _, f := range failures {
		record := &records[f.Index]
		if w.def.skips(record.Partition, record.Offset) {
			continue
		}
		at := &obstacle{Partition: record.Partition, Offset: record.Offset, Reason: w.explain(record, f.Err)}
		return func(d *definition) {
			w.log.Warn("the ingestion pauses at a record that does not fit", "error", at.Reason)
			d.Paused = true
			d.Obstacle = at
		}
	}
	return nil
}

// reject stores records that do not fit in the errors table.
func (w *worker) reject(ctx context.Context, records []convert.Record, failures []convert.Failure) error {
	if len(failures) == 0 {
		return nil
	}
	redact := w.redactor()
	rows := make([]replay.Row, len(failures))
	for i, f := range failures {
		record, err := redact(ctx, records[f.Index])
		if err != nil {
			return err
		}
		cause := f.Err
		if size := sizeOf(&record); size > maxRejectedBytes {
			cause = fmt.Errorf("the record at offset %d has %d bytes, too many for a row", record.Offset, size)
			record = replay.WithoutContent(record.Partition, record.Offset)
		}
		text := tableservice.Message(cause)
		if originalChecksum(&record) != nil {
			text = convert.RedactReason(text, record)
		}
		why := reason.Reason{Code: reason.CodeOf(cause), Text: supervisor.Shorten(text)}
		if !replay.HasContent(&record) {
			why.Code = reason.NoContent
		}
		rows[i] = replay.Row{Record: record, Reason: why}
	}
	return w.errorsTable().Write(ctx, w.def.runID(), rows)
}

func sizeOf(record *convert.Record) int {
	size := len(record.Key) + len(record.Value)
	for _, h := range record.Headers {
		size += len(h.Key) + len(h.Value) + 8 // with their offsets
	}
	return size
}

// rejectedFrom returns the offsets of a partition, from one on, that the errors table has for the current run.
func (w *worker) rejectedFrom(ctx context.Context, partition int32, from int64) (map[int64]bool, error) {
	return w.errorsTable().OffsetsFrom(ctx, w.def.runID(), replay.Position{Partition: partition, Offset: from})
}
