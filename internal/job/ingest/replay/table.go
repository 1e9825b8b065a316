package replay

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

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// changelogTime is the retention of an errors table's changelog, which holds a second copy of each row.
	changelogTime = 7 * 24 * time.Hour
	// codeColumn is missing in a table of release 0.4.0 or earlier, which gains it with its next row.
	codeColumn = "reason_code"
)

// primaryKey makes writing a record again change nothing. The run tells ingestions apart, and the topics that have had one name.
var primaryKey = []string{"run", "partition", "offset"}

// IsErrorsTable reports whether a table has the key of one.
func IsErrorsTable(t *tablecatalog.Table) bool {
	return slices.Equal(t.Options.PrimaryKey, primaryKey) && !t.Partitioned
}

// Row is a row of an errors table.
type Row struct {
	Record convert.Record
	Reason reason.Reason

	// isRedacted is set by a replay that could not restore the record.
	isRedacted bool
}

// WithoutContent returns what stands in the errors table for a record that it cannot have.
func WithoutContent(partition int32, offset int64) convert.Record {
	return convert.Record{Partition: partition, Offset: offset, Timestamp: -1}
}

// HasContent reports whether a record is not one of [WithoutContent].
func HasContent(record *convert.Record) bool {
	return record.Key != nil || record.Value != nil || record.Timestamp != -1
}

// ErrorsTable is the table of an ingestion's records that do not fit. Its rows belong to runs, each named by a random number.
// It is written with the rights of the context's session. Reading needs none, since the rows are records of the creator's topic.
type ErrorsTable struct {
	Meta    *meta.Log
	Catalog *tablecatalog.Catalog
	Tables  *tableservice.Service
	// Name returns that of the table, which can change.
	Name func() string
	// Topic and Ingestion are stored in each row.
	Topic     string
	Ingestion string
}

// Write stores rows durably in a run, and creates the table if needed. A position that the run has already keeps its row.
func (e ErrorsTable) Write(ctx context.Context, run uint64, rows []Row) error {
	if len(rows) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	batch := e.encode(run, rows)
	name := e.Name()
	t, err := e.open(ctx, name, batch)
	if err == nil {
		// With a schema id, a table that was dropped just now is not created again without its key.
		newest := t.Newest()
		schemaID := newest.ID
		isMissing := func(f arrow.Field) bool { return !newest.Schema.HasField(f.Name) }
		if !hasCodes(newest.Schema) || slices.ContainsFunc(batch.Schema().Fields(), isMissing) { // a user may have renamed a column
			schemaID = 0
			if !hasCodes(t.Versions[0].Schema) {
				batch = withoutCode(batch)
			}
		}
		err = e.put(ctx, name, flightrpc.Put{SchemaID: &schemaID}, batch)
	}
	if err != nil {
		return fmt.Errorf("writing to table %q: %w", name, err)
	}
	return nil
}

// open creates the table for a batch, or adds the column of the codes.
func (e ErrorsTable) open(ctx context.Context, name string, batch arrow.RecordBatch) (*tablecatalog.Table, error) {
	named := protocol.Named{Name: name}
	t, err := e.Catalog.Table(name)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		options := protocol.Options{PrimaryKey: primaryKey, Merge: protocol.MergeFirst, RetentionMs: changelogTime.Milliseconds()}
		_, err = e.Tables.DDL.CreateTable(ctx, protocol.CreateTable{Named: named, Schema: protocol.Schema{Schema: batch.Schema()}, Options: options})
		if err == nil || errors.Is(err, tablecatalog.ErrExists) {
			t, err = e.Catalog.Table(name)
		}
	}
	if err != nil {
		return nil, err
	}
	if !IsErrorsTable(t) {
		return nil, tableservice.Errorf(tableservice.Invalid, "table %q exists and is not an errors table", t.Name)
	}
	if t.Newest().Schema.HasField(codeColumn) {
		return t, nil
	}
	// The creator may write the table, and has never needed the right to alter it.
	if err := auth.Authorize(ctx, auth.Write, auth.Topic(name)); err != nil {
		return nil, err
	}
	added := arrow.NewSchema([]arrow.Field{{Name: codeColumn, Type: arrow.BinaryTypes.String, Nullable: true}}, nil)
	_, err = e.Tables.DDL.AlterTable(auth.WithoutSession(ctx), flightrpc.AlterTable{Named: named, Add: protocol.Schema{Schema: added}})
	if err != nil && tableservice.KindOf(err) != tableservice.Invalid { // another writer may have been first
		return nil, err
	}
	return e.Catalog.ByID(t.ID)
}

func hasCodes(schema *arrow.Schema) bool {
	fields, found := schema.FieldsByName(codeColumn)
	return found && fields[0].Type.ID() == arrow.STRING
}

func (e ErrorsTable) put(ctx context.Context, name string, command flightrpc.Put, batch arrow.RecordBatch) error {
	command.Op = flightrpc.OpAppendTable
	command.Path = []string{name}
	writer, err := e.Tables.Writes.OpenWriter(ctx, command, batch.Schema(), tableservice.WriterOptions{})
	if err != nil {
		return err
	}
	err = writer.Write(ctx, tableservice.Input{Rows: batch})
	return cmp.Or(writer.Close(), err)
}

// batchBuilder makes a batch column by column.
type batchBuilder struct {
	records []convert.Record
	index   []int32
	fields  []arrow.Field
	columns []arrow.Array
}

func newBatchBuilder(rows []Row) *batchBuilder {
	b := &batchBuilder{records: recordsOf(rows), index: make([]int32, len(rows))}
	for i := range b.index {
		b.index[i] = int32(i)
	}
	return b
}

func (b *batchBuilder) add(name string, column arrow.Array) {
	b.fields = append(b.fields, arrow.Field{Name: name, Type: column.DataType(), Nullable: true})
	b.columns = append(b.columns, column)
}

func (b *batchBuilder) addParts(parts ...string) {
	for _, part := range parts {
		b.add(part, convert.RecordColumn(part, b.records, b.index))
	}
}

func (b *batchBuilder) addText(name string, text func(row int) string) {
	column := array.NewStringBuilder(memory.DefaultAllocator)
	for row := range b.records {
		column.Append(text(row))
	}
	b.add(name, column.NewArray())
}

func (b *batchBuilder) addConstant(name, text string) {
	b.addText(name, func(int) string { return text })
}

func (b *batchBuilder) batch() arrow.RecordBatch {
	return array.NewRecordBatch(arrow.NewSchema(b.fields, nil), b.columns, int64(len(b.records)))
}

func recordsOf(rows []Row) []convert.Record {
	records := make([]convert.Record, len(rows))
	for i := range rows {
		records[i] = rows[i].Record
	}
	return records
}

func runText(run uint64) string { return fmt.Sprintf("%016x", run) }

// encode puts the codes last.
func (e ErrorsTable) encode(run uint64, rows []Row) arrow.RecordBatch {
	b := newBatchBuilder(rows)
	b.addConstant("topic", e.Topic)
	b.addParts("partition", "offset")
	b.addText("reason", func(row int) string { return rows[row].Reason.Text })
	b.addParts("key", "value", "headers", "timestamp")
	b.addConstant("ingestion", e.Ingestion)
	b.addConstant("run", runText(run))
	b.addText(codeColumn, func(row int) string { return string(rows[row].Reason.Code) })
	return b.batch()
}

func withoutCode(batch arrow.RecordBatch) arrow.RecordBatch {
	last := batch.NumCols() - 1
	return array.NewRecordBatch(arrow.NewSchema(batch.Schema().Fields()[:last], nil), batch.Columns()[:last], batch.NumRows())
}

func column(batch arrow.RecordBatch, name string) arrow.Array {
	return batch.Column(batch.Schema().FieldIndices(name)[0])
}

// reasonsOf returns the reason of each row.
func reasonsOf(batch arrow.RecordBatch) []reason.Reason {
	texts := column(batch, "reason").(*array.String)
	code := func(int) string { return "" }
	if hasCodes(batch.Schema()) {
		code = column(batch, codeColumn).(*array.String).Value
	}
	reasons := make([]reason.Reason, batch.NumRows())
	for row := range reasons {
		reasons[row] = reason.Stored(code(row), texts.Value(row))
	}
	return reasons
}

// Scan reads the rows of a run that a selection picks, in the order of their positions within each bucket. If it names columns,
// that of the codes is added. A missing table has no rows.
func (e ErrorsTable) Scan(ctx context.Context, run uint64, selection flightrpc.Selection, visit func(arrow.RecordBatch) error) error {
	t, err := e.Catalog.Table(e.Name())
	if errors.Is(err, tablecatalog.ErrNotFound) || (err == nil && !IsErrorsTable(t)) {
		return nil
	}
	if err != nil {
		return err
	}
	if selection.Columns != nil && hasCodes(t.Newest().Schema) {
		selection.Columns = append(slices.Clip(selection.Columns), codeColumn)
	}
	selection.Filter = fmt.Sprintf(`"run" = '%s' AND (%s)`, runText(run), cmp.Or(selection.Filter, `"offset" >= 0`))
	for bucket := range t.Buckets {
		ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: protocol.Bucket{Table: uint64(t.ID), Bucket: bucket}, Selection: selection, Snapshot: true, MaxBytes: -1}
		var visitErr error // it is not the table's fault, and a relayed scan would not keep its type
		err := rowscan.Bucket(auth.WithoutSession(ctx), e.Tables, ticket, nil, func(batch arrow.RecordBatch, _ tableservice.Batch) (bool, error) {
			if batch.NumRows() > 0 {
				visitErr = visit(batch)
			}
			return visitErr == nil, nil
		})
		if visitErr != nil {
			return visitErr
		}
		if err != nil {
			return fmt.Errorf("reading table %q: %w", t.Name, err)
		}
	}
	return nil
}

// rows visits whole rows in batches.
func (e ErrorsTable) rows(ctx context.Context, run uint64, selection flightrpc.Selection, visit func([]Row) error) error {
	return e.Scan(ctx, run, selection, func(batch arrow.RecordBatch) error {
		reasons := reasonsOf(batch)
		rows := make([]Row, len(reasons))
		for i, record := range convert.AppendRecords(nil, batch) {
			rows[i] = Row{Record: record, Reason: reasons[i]}
			if !HasContent(&record) {
				rows[i].Reason.Code = reason.NoContent
			}
		}
		return visit(rows)
	})
}

// Rows visits the rows of a run, in the order of their positions. They are valid only during the visit.
func (e ErrorsTable) Rows(ctx context.Context, run uint64, visit func([]Row) error) error {
	return e.rows(ctx, run, flightrpc.Selection{}, visit)
}

// Positions visits the position and the code of each row of a run.
func (e ErrorsTable) Positions(ctx context.Context, run uint64, visit func(Position, reason.Code)) error {
	return e.Reasons(ctx, run, func(at Position, why reason.Reason) { visit(at, why.Code) })
}

// Reasons is [ErrorsTable.Positions] with the whole reason.
func (e ErrorsTable) Reasons(ctx context.Context, run uint64, visit func(Position, reason.Reason)) error {
	return e.Scan(ctx, run, flightrpc.Selection{Columns: []string{"partition", "offset", "reason"}}, func(batch arrow.RecordBatch) error {
		partitions := column(batch, "partition").(*array.Int32)
		offsets := column(batch, "offset").(*array.Int64)
		for row, why := range reasonsOf(batch) {
			visit(Position{Partition: partitions.Value(row), Offset: offsets.Value(row)}, why)
		}
		return nil
	})
}

// OffsetsFrom returns the offsets that a run has in a partition, from a position on.
func (e ErrorsTable) OffsetsFrom(ctx context.Context, run uint64, from Position) (map[int64]bool, error) {
	offsets := map[int64]bool{}
	selection := flightrpc.Selection{Columns: []string{"offset"}, Filter: fmt.Sprintf(`"partition" = %d AND "offset" >= %d`, from.Partition, from.Offset)}
	err := e.Scan(ctx, run, selection, func(batch arrow.RecordBatch) error {
		for _, offset := range column(batch, "offset").(*array.Int64).Int64Values() {
			offsets[offset] = true
		}
		return nil
	})
	return offsets, err
}

// DeleteRun deletes all rows of a run.
func (e ErrorsTable) DeleteRun(ctx context.Context, run uint64) error {
	return e.deleteWhere(ctx, run, "")
}

func (e ErrorsTable) deleteWhere(ctx context.Context, run uint64, filter string) error {
	return e.rows(ctx, run, flightrpc.Selection{Filter: filter}, func(rows []Row) error { return e.delete(ctx, run, rows) })
}

func (e ErrorsTable) delete(ctx context.Context, run uint64, rows []Row) error {
	if len(rows) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	name := e.Name()
	keys := newBatchBuilder(rows)
	keys.addConstant("run", runText(run))
	keys.addParts("partition", "offset")
	if err := e.put(ctx, name, flightrpc.Put{Delete: true}, keys.batch()); err != nil {
		return fmt.Errorf("deleting from table %q: %w", name, err)
	}
	return nil
}
