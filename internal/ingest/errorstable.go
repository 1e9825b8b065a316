package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	errorsChangelogTime = 7 * 24 * time.Hour
	// maxRejectedBytes leaves room in a batch for the other columns of the errors table.
	maxRejectedBytes = arrowbatch.MaxBytes - 64<<10
)

// errRejectedBefore keeps a record that fits now out of the table, or a replay would store it a second time.
var errRejectedBefore = errors.New("it did not fit when it was first read")

// errorsKey makes writing a record again change nothing. The run tells ingestions apart, and the topics that have had one name.
var errorsKey = []string{"run", "partition", "offset"}

func checkErrorsTable(t *tablecatalog.Table) error {
	if !slices.Equal(t.Options.PrimaryKey, errorsKey) || t.Partitioned {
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
		at := &obstacle{Partition: record.Partition, Offset: record.Offset, Reason: explain(record, f.Err)}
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
	rejected := make([]convert.Record, len(failures))
	reasons := make([]string, len(failures))
	for i, f := range failures {
		record := records[f.Index]
		reason := f.Err
		if size := sizeOf(&record); size > maxRejectedBytes {
			reason = fmt.Errorf("the record at offset %d has %d bytes, too many for a row", record.Offset, size)
			if !w.def.skips(record.Partition, record.Offset) {
				return w.blockedByRecord(record.Partition, record.Offset, reason)
			}
			record = withoutContent(record.Partition, record.Offset)
		}
		rejected[i] = record
		reasons[i] = shorten(tableservice.Message(reason))
	}
	if err := w.writeErrors(ctx, w.errorRows(w.def.runID(), rejected, reasons)); err != nil {
		return fmt.Errorf("writing to table %q: %w", w.def.errorsTable(), err)
	}
	return nil
}

func sizeOf(record *convert.Record) int {
	size := len(record.Key) + len(record.Value)
	for _, h := range record.Headers {
		size += len(h.Key) + len(h.Value) + 8 // with their offsets
	}
	return size
}

// withoutContent returns what stands in the errors table for a record that it cannot have.
func withoutContent(partition int32, offset int64) convert.Record {
	return convert.Record{Partition: partition, Offset: offset, Timestamp: -1}
}

func hasContent(record *convert.Record) bool {
	return record.Key != nil || record.Value != nil || record.Timestamp != -1
}

func runText(run uint64) string { return fmt.Sprintf("%016x", run) }

func (w *worker) errorRows(run uint64, records []convert.Record, reasons []string) arrow.RecordBatch {
	var fields []arrow.Field
	var columns []arrow.Array
	add := func(name string, column arrow.Array) {
		fields = append(fields, arrow.Field{Name: name, Type: column.DataType(), Nullable: true})
		columns = append(columns, column)
	}
	addText := func(name string, texts []string) {
		b := array.NewStringBuilder(memory.DefaultAllocator)
		b.AppendValues(texts, nil)
		add(name, b.NewArray())
	}
	forAll := func(text string) []string { return slices.Repeat([]string{text}, len(records)) }
	index := make([]int32, len(records))
	for i := range index {
		index[i] = int32(i)
	}
	addText("topic", forAll(w.def.Topic))
	for _, part := range []string{"partition", "offset"} {
		add(part, convert.RecordColumn(part, records, index))
	}
	addText("reason", reasons)
	for _, part := range []string{"key", "value", "headers", "timestamp"} {
		add(part, convert.RecordColumn(part, records, index))
	}
	addText("ingestion", forAll(w.def.Name))
	addText("run", forAll(runText(run)))
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, int64(len(records)))
}

func (w *worker) writeErrors(ctx context.Context, rows arrow.RecordBatch) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	name := w.def.errorsTable()
	t, err := w.o.Catalog.Table(name)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		_, err = w.o.Tables.CreateTable(ctx, protocol.CreateTable{
			Named: protocol.Named{Name: name}, Schema: protocol.Schema{Schema: rows.Schema()},
			// The retention is that of the changelog, which holds a second copy of each row.
			Options: protocol.Options{PrimaryKey: errorsKey, Merge: protocol.MergeFirst, RetentionMs: errorsChangelogTime.Milliseconds()},
		})
		if err == nil || errors.Is(err, tablecatalog.ErrExists) {
			t, err = w.o.Catalog.Table(name)
		}
	}
	if err != nil {
		return err
	}
	if err := checkErrorsTable(t); err != nil {
		return err
	}
	// With a schema id, a table that was dropped just now is not created again without its key.
	return w.put(ctx, protocol.Put{Op: protocol.OpAppendTable, Path: []string{name}, SchemaID: new(int16(0))}, rows)
}

func (w *worker) put(ctx context.Context, command protocol.Put, rows arrow.RecordBatch) error {
	writer, err := w.o.Tables.OpenWriter(ctx, command, rows.Schema(), tableservice.WriterOptions{})
	if err != nil {
		return err
	}
	err = writer.Write(ctx, tableservice.Input{Rows: rows})
	return cmp.Or(writer.Close(), err)
}

// scanErrors reads the rows of a run that a selection picks, in the order of their keys within each bucket. The creator needs
// no right to read them, since they are records of its topic.
func (w *worker) scanErrors(ctx context.Context, run uint64, selection protocol.Selection, visit visitor) error {
	t, err := w.o.Catalog.Table(w.def.errorsTable())
	if errors.Is(err, tablecatalog.ErrNotFound) || (err == nil && checkErrorsTable(t) != nil) {
		return nil
	}
	if err != nil {
		return err
	}
	selection.Filter = fmt.Sprintf(`"run" = '%s' AND (%s)`, runText(run), cmp.Or(selection.Filter, `"offset" >= 0`))
	for bucket := range t.Buckets {
		ticket := protocol.Scan{Op: protocol.OpScan, Bucket: protocol.Bucket{Table: uint64(t.ID), Bucket: bucket}, Selection: selection, Snapshot: true, MaxBytes: -1}
		if err := scan(auth.WithoutSession(ctx), w.o.Tables, ticket, nil, visit); err != nil {
			return fmt.Errorf("reading table %q: %w", t.Name, err)
		}
	}
	return nil
}

// rejectedFrom returns the offsets of a partition, from one on, that the errors table has for the current run.
func (w *worker) rejectedFrom(ctx context.Context, partition int32, from int64) (map[int64]bool, error) {
	rejected := map[int64]bool{}
	selection := protocol.Selection{Columns: []string{"offset"}, Filter: fmt.Sprintf(`"partition" = %d AND "offset" >= %d`, partition, from)}
	err := w.scanErrors(ctx, w.def.runID(), selection, func(rows arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
		for _, offset := range rows.Column(0).(*array.Int64).Int64Values() {
			rejected[offset] = true
		}
		return true, nil
	})
	return rejected, err
}
