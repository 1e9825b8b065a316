package sqlserver

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
)

// isJDBC reports whether the caller uses gRPC for Java, which is all that the JDBC driver tells of itself.
func isJDBC(ctx context.Context) bool {
	return slices.ContainsFunc(metadata.ValueFromIncomingContext(ctx, "user-agent"), func(agent string) bool {
		return strings.Contains(agent, "grpc-java")
	})
}

// jdbcTypes has a type with the same values for each that the driver misreads or refuses.
var jdbcTypes = map[arrow.Type]arrow.DataType{
	arrow.UINT8:   arrow.PrimitiveTypes.Int16,
	arrow.UINT16:  arrow.PrimitiveTypes.Int32,
	arrow.UINT32:  arrow.PrimitiveTypes.Int64,
	arrow.UINT64:  &arrow.Decimal128Type{Precision: 20},
	arrow.FLOAT16: arrow.PrimitiveTypes.Float32,
}

func widened(t arrow.DataType) arrow.DataType { return cmp.Or(jdbcTypes[t.ID()], t) }

// withoutZone leaves a timestamp in UTC, because the driver's getObject throws on one with a zone.
func withoutZone(t arrow.DataType) arrow.DataType {
	if timestamp, ok := t.(*arrow.TimestampType); ok {
		return &arrow.TimestampType{Unit: timestamp.Unit}
	}
	return t
}

// mapTypes replaces each type that has no children.
func mapTypes(fields []arrow.Field, replace func(arrow.DataType) arrow.DataType) []arrow.Field {
	fields = slices.Clone(fields)
	for i, f := range fields {
		if children := arrowcast.Children(f.Type); len(children) > 0 {
			fields[i].Type = arrowcast.WithChildren(f.Type, mapTypes(children, replace))
		} else {
			fields[i].Type = replace(f.Type)
		}
	}
	return fields
}

// clientTypes returns a schema with the types in which the caller gets its columns.
func clientTypes(ctx context.Context, schema *arrow.Schema) *arrow.Schema {
	if !isJDBC(ctx) {
		return schema
	}
	return arrow.NewSchema(mapTypes(mapTypes(schema.Fields(), widened), withoutZone), nil)
}

// parameterTypes is [clientTypes] for parameters. The driver puts a number of milliseconds into a time of any unit.
func parameterTypes(ctx context.Context, parameters []arrow.Field) *arrow.Schema {
	if isJDBC(ctx) {
		parameters = mapTypes(parameters, inMilliseconds)
	}
	return clientTypes(ctx, arrow.NewSchema(parameters, nil))
}

func inMilliseconds(t arrow.DataType) arrow.DataType {
	switch t.ID() {
	case arrow.TIMESTAMP:
		return &arrow.TimestampType{Unit: arrow.Millisecond}
	case arrow.TIME32, arrow.TIME64:
		return arrow.FixedWidthTypes.Time32ms
	}
	return t
}

// toClientTypes returns a function that passes rows of a schema to send, in the types of [clientTypes].
func toClientTypes(ctx context.Context, schema *arrow.Schema, send func(arrow.RecordBatch) error) (func(arrow.RecordBatch) error, error) {
	if !isJDBC(ctx) {
		return send, nil
	}
	converter, err := arrowcast.ByName(schema, arrow.NewSchema(mapTypes(schema.Fields(), widened), nil))
	if err != nil {
		return nil, err
	}
	result := clientTypes(ctx, schema)
	sendWithoutZones := func(rows arrow.RecordBatch) error {
		columns := make([]arrow.Array, rows.NumCols())
		for i, column := range rows.Columns() {
			columns[i] = array.MakeFromData(withType(column.Data(), result.Field(i).Type))
		}
		return send(array.NewRecordBatch(result, columns, rows.NumRows()))
	}
	return func(rows arrow.RecordBatch) error { return converter.Each(rows, sendWithoutZones) }, nil
}

// withType returns the same buffers as a type of the same layout.
func withType(data arrow.ArrayData, t arrow.DataType) arrow.ArrayData {
	children := slices.Clone(data.Children())
	for i, child := range children {
		children[i] = withType(child, t.(arrow.NestedType).Fields()[i].Type)
	}
	return array.NewData(t, data.Len(), data.Buffers(), children, data.NullN(), data.Offset())
}

// announced marks the extension columns of a result, except for JDBC, which reads only their storage types.
func announced(ctx context.Context, schema *arrow.Schema) *arrow.Schema {
	if isJDBC(ctx) {
		return schema
	}
	return arrowcast.WithExtensions(schema)
}
