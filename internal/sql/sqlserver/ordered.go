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
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// These bound the table or the page that the server sorts, and the values that it keeps of it.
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

// nullsWarning has the same words as the warning in _server/postgres/orders.py.
const nullsWarning = "DESC without NULLS FIRST or NULLS LAST puts nulls last here, and first in PostgreSQL. " +
	"For PostgreSQL's meaning, SET postgres_semantics = on"

var errNotSorted = errors.New("the rows are many or need a warning, or the table has changed")

// ordered is a selection with ORDER BY, min or max. Whether the server or a worker answers it depends on the rows, so the server
// gives it the names, types and warnings that a worker would. It leaves all errors to a worker.
type ordered struct {
	server    *Server
	statement *statement // whose projection has a worker's types
	keys      []sqlquery.SortKey
	read      *arrow.Schema // the columns of the result and the keys, in those types
	// isByKey means that only the first rows of each bucket are read, so the table may have any size. A column whose type in a
	// worker the server does not produce then has its stored type.
	isByKey bool
}

// orderedOf returns nil for a statement that needs a worker whatever its rows are.
func (s *Server) orderedOf(ctx context.Context, parsed *sqlquery.Statement) *ordered {
	if parsed.Table == "" || (parsed.Limit != nil && *parsed.Limit == 0) {
		return nil
	}
	st, beyond, err := s.check(ctx, parsed, Query{})
	if err != nil || beyond != nil {
		return nil
	}
	keys, err := st.SortKeys(st.table, st.projection)
	if err != nil {
		return nil
	}
	o := &ordered{server: s, statement: st, keys: keys}
	o.isByKey = o.followsKey()
	if st.HasExtremes() && !o.isByKey {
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
		stored := st.field(name)
		fields[i] = arrow.Field{Name: name, Type: workerType(stored), Nullable: true}
		if fields[i].Type == nil && !o.isByKey {
			return nil
		}
		if fields[i].Type == nil {
			fields[i].Type = stored.Type
			fields[i].Metadata = stored.Metadata
		}
	}
	o.read = arrow.NewSchema(fields, nil)
	st.projection.Retype(announced(ctx, o.read))
	return o
}

func (st *statement) field(name string) arrow.Field {
	return st.table.Field(st.table.FieldIndices(name)[0])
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

// boundFilter returns [Query.Bound] for a row of parameters, or "" if they need a worker. o may be nil.
func (o *ordered) boundFilter(values arrow.RecordBatch) string {
	if o == nil {
		return ""
	}
	where, _ := o.statement.withValues(values)
	if where == nil {
		return ""
	}
	return where.String()
}

// resultFor is [ordered.result] with the parameters of a query. o may be nil.
func (o *ordered) resultFor(ctx context.Context, q Query) (arrow.RecordBatch, error) {
	if o == nil {
		return nil, nil
	}
	hasSurplusValues := len(o.statement.parameters) == 0 && q.Parameters != nil
	if hasSurplusValues || o.statement.bind(q) != nil {
		return nil, nil
	}
	rows, err := o.result(ctx, o.statement.where, NullsLast)
	if rows == nil || !o.statement.HasUnnamedExtremes() {
		return rows, err
	}
	return o.withDuckDBNames(ctx, q, rows), nil
}

// result returns nil if a worker must answer. where is the filter with the values of its parameters, or nil.
func (o *ordered) result(ctx context.Context, where *filter.Expr, nulls DescendingNulls) (arrow.RecordBatch, error) {
	st := o.statement
	selection := flightrpc.Selection{Columns: arrowcast.Names(o.read)}
	if where != nil {
		if !o.isByKey && slices.ContainsFunc(where.Comparisons(), o.mayWarnOf) {
			return nil, nil
		}
		selection.Filter = where.String()
	}
	if err := o.server.tables.Feeds.CheckBeforeRead(ctx, st.Table); err != nil {
		return nil, err
	}
	plan, err := o.plan(ctx, selection)
	if err != nil {
		return nil, nil
	}
	var rows arrow.RecordBatch
	var warnings []string
	if st.HasExtremes() {
		rows, warnings, err = o.extremes(ctx, plan)
	} else {
		rows, warnings, err = o.window(ctx, plan, nulls)
	}
	if err != nil {
		return nil, nil
	}
	if err := o.server.tables.Feeds.CheckRead(ctx, st.Table, selection.Columns, selection.Filter); err != nil {
		return nil, err
	}
	warning.AddAll(ctx, warnings)
	return rows, nil
}

// window returns the result of a statement with ORDER BY.
func (o *ordered) window(ctx context.Context, plan *tableservice.Plan, nulls DescendingNulls) (rows arrow.RecordBatch, warnings []string, err error) {
	st := o.statement
	keys := slices.Clone(o.keys)
	for i, key := range keys {
		if leavesNullsOpen(key) {
			keys[i].NullsFirst = nulls == NullsFirst
		}
	}
	if o.isByKey {
		rows, warnings, err = o.readFirst(ctx, plan, keys, st.Offset+*st.Limit)
	} else {
		rows, err = o.readAll(ctx, plan)
	}
	if err != nil {
		return nil, nil, err
	}
	meetsNull := func(key sqlquery.SortKey) bool { return leavesNullsOpen(key) && key.Values(rows).NullN() > 0 }
	if nulls == NullsLastWithWarning && slices.ContainsFunc(o.keys, meetsNull) {
		warnings = append(warnings, nullsWarning)
	}
	indices := sqlquery.Sort(rows, keys)
	indices = indices[min(st.Offset, int64(len(indices))):]
	if st.Limit != nil {
		indices = indices[:min(*st.Limit, int64(len(indices)))]
	}
	if rows, err = o.take(rows, indices); err != nil {
		return nil, nil, err
	}
	return st.projection.Apply(rows), warnings, nil
}

func leavesNullsOpen(key sqlquery.SortKey) bool {
	return key.IsDescending && !key.NullsFirst && !key.NullsLast
}

// take returns some of the rows that were read, with the types of the result. The index -1 gives nulls.
func (o *ordered) take(rows arrow.RecordBatch, indices []int32) (arrow.RecordBatch, error) {
	rows, err := arrowcast.Take(rows, indices)
	if err != nil {
		return nil, err
	}
	fields := rows.Schema().Fields()
	for i := range fields {
		fields[i].Nullable = true
	}
	schema := arrow.NewSchema(fields, nil)
	converter, err := arrowcast.ByName(schema, o.read)
	if err != nil {
		return nil, err
	}
	return converter.Convert(array.NewRecordBatch(schema, rows.Columns(), rows.NumRows()))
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
	texts, isText := values.(array.StringLike)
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

// plan plans a read that has all rows of a statement or none.
func (o *ordered) plan(ctx context.Context, selection flightrpc.Selection) (*tableservice.Plan, error) {
	st, plans := o.statement, o.server.tables.Plans
	selection, pin, err := o.server.atOneMoment(ctx, st, selection)
	if err != nil {
		return nil, err
	}
	plan, err := plans.Plan(ctx, st.Table, selection)
	if err != nil {
		return nil, err
	}
	if !plan.Table.Schema().Equal(st.table) || (!o.isByKey && !plans.IsSmall(ctx, plan.Table, maxSortedRows)) {
		return nil, errNotSorted
	}
	return plan, pin(ctx, plan)
}

// readAll returns the matching rows of a small table.
func (o *ordered) readAll(ctx context.Context, plan *tableservice.Plan) (arrow.RecordBatch, error) {
	var all collected
	err := o.server.tables.Scans.Read(ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		all.add(rows)
		if all.isLarge() {
			return errNotSorted
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	rows := arrowbatch.Concatenate(plan.Schema, all.parts)
	if slices.ContainsFunc(o.keys, func(key sqlquery.SortKey) bool { return mayMisorderNumbers(key.Values(rows)) }) {
		return nil, errNotSorted
	}
	return rows, nil
}

// collected is rows that wait to be sorted.
type collected struct {
	parts []arrow.RecordBatch
	rows  int64
	bytes uint64
}

func (c *collected) add(rows arrow.RecordBatch) {
	c.parts = append(c.parts, rows)
	c.rows += rows.NumRows()
	for _, column := range rows.Columns() {
		c.bytes += column.Data().SizeInBytes()
	}
}

func (c *collected) isLarge() bool { return c.rows > maxSortedRows || c.bytes > maxSortedBytes }
