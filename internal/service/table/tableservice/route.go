package tableservice

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
)

// maxRouteRows bounds the memory of an answer, which the size of a compressed batch does not.
const maxRouteRows = 1 << 20

// RouteSchema has the columns of the answers of a [Router]: a row for each bucket, with the positions of the rows that go there.
var RouteSchema = arrow.NewSchema([]arrow.Field{
	{Name: "partition", Type: arrow.BinaryTypes.String},
	{Name: "bucket", Type: arrow.PrimitiveTypes.Int32},
	{Name: "rows", Type: arrow.ListOf(arrow.PrimitiveTypes.Int32)},
}, nil)

// positionField travels through the routing with the keys.
var positionField = arrow.Field{Name: "\x00position", Type: arrow.PrimitiveTypes.Int32}

// Router tells an idempotent writer which bucket each row belongs to. It stores nothing, and is not safe for concurrent use.
type Router struct {
	keys   *arrow.Schema
	router *routing.Router
}

// OpenRouter authorizes a write to a table, and returns its router.
func (s *Writes) OpenRouter(ctx context.Context, command flightrpc.Route) (*Router, error) {
	name, err := NameOf(command.Path)
	if err != nil {
		return nil, err
	}
	t, err := s.access.table(ctx, flightrpc.OpAppendTable, name)
	if err != nil {
		return nil, err
	}
	schema := t.Newest().Schema
	names := slices.Concat(t.Options.BucketKey, routing.PartitionColumns(t.Options.PartitionBy, schema))
	keys := arrowcast.Subset(schema, arrow.NewSchema(nil, nil), names...)
	return &Router{keys: arrow.NewSchema(append(keys.Fields(), positionField), nil), router: routing.New(t.Options)}, nil
}

// Route answers a batch that has the bucket key and partition columns, cast as in a write. It ignores other columns.
func (r *Router) Route(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	if rows.NumRows() > maxRouteRows {
		return nil, invalid("a batch of %d rows to route, the limit is %d", rows.NumRows(), maxRouteRows)
	}
	input := r.numberedKeys(rows)
	converter, err := arrowcast.Write{}.Converter(input.Schema(), r.keys)
	if err != nil {
		return nil, err
	}
	keys, err := converter.Convert(input)
	if err != nil {
		return nil, err
	}
	groups, err := r.router.Route(keys)
	if err != nil {
		return nil, err
	}
	answer := array.NewRecordBuilder(memory.DefaultAllocator, RouteSchema)
	positions := answer.Field(2).(*array.ListBuilder)
	for _, g := range groups {
		answer.Field(0).(*array.StringBuilder).Append(g.Partition)
		answer.Field(1).(*array.Int32Builder).Append(g.Bucket)
		positions.Append(true)
		positions.ValueBuilder().(*array.Int32Builder).AppendValues(g.Rows.Column(r.keys.NumFields()-1).(*array.Int32).Int32Values(), nil)
	}
	return answer.NewRecordBatch(), nil
}

// numberedKeys returns the key columns of rows, and their positions.
func (r *Router) numberedKeys(rows arrow.RecordBatch) arrow.RecordBatch {
	positions := array.NewInt32Builder(memory.DefaultAllocator)
	positions.Reserve(int(rows.NumRows()))
	for i := range int32(rows.NumRows()) {
		positions.UnsafeAppend(i)
	}
	fields, columns := []arrow.Field{positionField}, []arrow.Array{positions.NewArray()}
	for i, f := range rows.Schema().Fields() {
		if r.keys.HasField(f.Name) {
			fields = append(fields, f)
			columns = append(columns, rows.Column(i))
		}
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows())
}
