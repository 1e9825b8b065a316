package sqlserver

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// These bound the table that the server sorts, and the values that it reads of it.
const (
	maxSortedRows  = 1 << 13
	maxSortedBytes = 4 << 20
)

// DescendingNulls says where DESC puts nulls if a statement does not.
type DescendingNulls int

// The first is DuckDB's meaning. The others are for PostgreSQL's clients, without and with postgres_semantics.
const (
	NullsLast DescendingNulls = iota
	NullsLastWithWarning
	NullsFirst
)

// nullsWarning is that of _server/postgres/orders.py.
const nullsWarning = "DESC without NULLS FIRST or NULLS LAST puts nulls last here, and first in PostgreSQL. " +
	"For PostgreSQL's meaning, SET postgres_semantics = on"

var errNotSorted = errors.New("the table is large, or its columns have changed")

// ordered is a selection with ORDER BY. Whether the server or a worker answers it depends on the rows, so the server gives it the
// names, types and warnings that a worker would. It leaves all errors to a worker.
type ordered struct {
	server    *Server
	statement *statement // whose projection has a worker's types
	keys      []sqlquery.SortKey
	read      *arrow.Schema // the columns of the result and the keys, in those types
}

// orderedOf returns nil for a statement that needs a worker whatever its rows are.
func (s *Server) orderedOf(ctx context.Context, parsed *sqlquery.Statement) *ordered {
	if parsed.Table == "" || (parsed.Limit != nil && *parsed.Limit == 0) {
		return nil
	}
	st, beyond, err := s.check(ctx, parsed, handle{})
	if err != nil || beyond != nil {
		return nil
	}
	keys, err := st.SortKeys(st.table, st.projection)
	if err != nil {
		return nil
	}
	columns := slices.Clone(st.projection.Columns)
	for _, key := range keys {
		if source, isText := st.textTypes[key.Column]; isText && (!source.KeepsOrder || source.Locale != "") {
			return nil
		}
		if !slices.Contains(columns, key.Column) {
			columns = append(columns, key.Column)
		}
	}
	fields := make([]arrow.Field, len(columns))
	for i, name := range columns {
		fields[i] = arrow.Field{Name: name, Type: workerType(st.table.Field(st.table.FieldIndices(name)[0])), Nullable: true}
		if fields[i].Type == nil {
			return nil
		}
	}
	read := arrow.NewSchema(fields, nil)
	st.projection.Retype(read)
	return &ordered{server: s, statement: st, keys: keys, read: read}
}

// workerType returns the type that every supported DuckDB gives a column, or nil if the server does not produce that.
func workerType(f arrow.Field) arrow.DataType {
	if arrowcast.IsExtension(f) {
		return nil
	}
	switch t := f.Type.(type) {
	case *arrow.BooleanType, *arrow.Float32Type, *arrow.Float64Type, *arrow.Date32Type, *arrow.StringType, *arrow.BinaryType:
		return t
	case *arrow.LargeStringType:
		return arrow.BinaryTypes.String
	case *arrow.Time64Type:
		if t.Unit == arrow.Microsecond {
			return t
		}
	case *arrow.TimestampType:
		if t.TimeZone == "" {
			return t
		}
		if t.Unit != arrow.Nanosecond {
			return &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"}
		}
	case arrow.DecimalType:
		const maxDigits = 38
		if 0 <= t.GetScale() && t.GetScale() <= t.GetPrecision() && t.GetPrecision() <= maxDigits {
			return &arrow.Decimal128Type{Precision: t.GetPrecision(), Scale: t.GetScale()}
		}
	}
	if arrow.IsInteger(f.Type.ID()) {
		return f.Type
	}
	return nil
}

// boundFilter returns [handle.Bound] for a row of parameters, or "" if they need a worker. o may be nil.
func (o *ordered) boundFilter(values arrow.RecordBatch) string {
	if o == nil {
		return ""
	}
	where, _ := o.statement.withValues(values)
	if where == nil || len(where.String()) > filter.MaxBytes {
		return ""
	}
	return where.String()
}

// resultFor is [ordered.result] with the parameters of a handle. o may be nil.
func (o *ordered) resultFor(ctx context.Context, h handle) (arrow.RecordBatch, error) {
	if o == nil {
		return nil, nil
	}
	hasSurplusValues := len(o.statement.parameters) == 0 && h.Parameters != nil
	if hasSurplusValues || o.statement.bind(h) != nil {
		return nil, nil
	}
	return o.result(ctx, o.statement.where, NullsLast)
}

// result returns nil if a worker must answer. where is the filter with the values of its parameters, or nil.
func (o *ordered) result(ctx context.Context, where *filter.Expr, nulls DescendingNulls) (arrow.RecordBatch, error) {
	st := o.statement
	selection := flightrpc.Selection{Columns: arrowcast.Names(o.read)}
	if where != nil {
		if slices.ContainsFunc(where.Comparisons(), o.mayWarnOf) {
			return nil, nil
		}
		selection.Filter = where.String()
	}
	rows, err := o.readAll(ctx, selection)
	if err != nil {
		return nil, nil
	}
	keys := slices.Clone(o.keys)
	meetsNull := false
	for i, key := range keys {
		if mayMisorderNumbers(key.Values(rows)) {
			return nil, nil
		}
		if key.IsDescending && !key.NullsFirst && !key.NullsLast {
			keys[i].NullsFirst = nulls == NullsFirst
			meetsNull = meetsNull || key.Values(rows).NullN() > 0
		}
	}
	indices := sqlquery.Sort(rows, keys)
	indices = indices[min(st.Offset, int64(len(indices))):]
	if st.Limit != nil {
		indices = indices[:min(*st.Limit, int64(len(indices)))]
	}
	rows, err = arrowcast.Take(rows, indices)
	if err != nil {
		return nil, nil
	}
	if err := o.server.tables.Feeds.CheckRead(ctx, st.Table, selection.Columns, selection.Filter); err != nil {
		return nil, err
	}
	if meetsNull && nulls == NullsLastWithWarning {
		warning.Add(ctx, nullsWarning)
	}
	return st.projection.Apply(rows), nil
}

// mayWarnOf reports whether a worker may warn of a comparison, or refuse the values of its column.
func (o *ordered) mayWarnOf(c filter.Comparison) bool {
	isDoubtful := func(f arrow.Field) bool {
		return strings.EqualFold(f.Name, c.Column) && (workerType(f) == nil || (c.IsOrdering && rowcodec.IsText(f.Type)))
	}
	return slices.ContainsFunc(o.statement.table.Fields(), isDoubtful) || len(o.statement.textTypes.Warnings(c)) > 0
}

// mayMisorderNumbers reports whether some text may be numbers that sort otherwise as text. A worker decides whether to warn of them.
func mayMisorderNumbers(values arrow.Array) bool {
	texts, isText := values.(*array.String)
	if !isText {
		return false
	}
	const digits = "0123456789"
	length := 0 // whole numbers of one length are in order
	for row := range texts.Len() {
		text := texts.Value(row)
		if texts.IsNull(row) || text == "" || strings.Trim(strings.TrimPrefix(text, "-"), digits+".") != "" {
			continue
		}
		if strings.Trim(text, digits) != "" || (length > 0 && len(text) != length) {
			return true
		}
		length = len(text)
	}
	return false
}

// readAll returns the matching rows of a small table.
func (o *ordered) readAll(ctx context.Context, selection flightrpc.Selection) (arrow.RecordBatch, error) {
	tables := o.server.tables
	selection, err := o.server.atWholeTransactions(ctx, o.statement.Table, selection)
	if err != nil {
		return nil, err
	}
	plan, err := tables.Plans.Plan(ctx, o.statement.Table, selection)
	if err != nil {
		return nil, err
	}
	if !plan.Table.Schema().Equal(o.statement.table) || !tables.Plans.IsSmall(ctx, plan.Table, maxSortedRows) {
		return nil, errNotSorted
	}
	if err := tables.Plans.Pin(ctx, plan); err != nil {
		return nil, err
	}
	converter, err := arrowcast.ByName(plan.Schema, o.read)
	if err != nil {
		return nil, err
	}
	var parts []arrow.RecordBatch
	var count int64
	var size uint64
	err = tables.Scans.Read(ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		count += rows.NumRows()
		for _, column := range rows.Columns() {
			size += column.Data().SizeInBytes()
		}
		if count > maxSortedRows || size > maxSortedBytes {
			return errNotSorted
		}
		parts = append(parts, rows)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return converter.Convert(arrowbatch.Concatenate(plan.Schema, parts))
}

// sendAsWorker sends a whole result in the caller's types.
func sendAsWorker(ctx context.Context, rows arrow.RecordBatch, out Output) error {
	converted := clientOutput{ctx: ctx, out: out}
	if err := converted.Begin(rows.Schema()); err != nil || rows.NumRows() == 0 {
		return err
	}
	return converted.Send(rows)
}
