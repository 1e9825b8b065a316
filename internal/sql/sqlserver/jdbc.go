package sqlserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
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

// jvmZoneHeader is a property in the driver's URL, which it sends along with each call.
const jvmZoneHeader = "jvm-time-zone"

// jdbcConversion returns the type in which the driver gets the values of another. It shifts dates and times by the offset of the JVM's
// zone, which it does not tell, so they are text unless the user says that this is UTC.
func jdbcConversion(ctx context.Context) func(arrow.DataType) arrow.DataType {
	isUTC := slices.Contains(metadata.ValueFromIncomingContext(ctx, jvmZoneHeader), "UTC")
	return func(t arrow.DataType) arrow.DataType {
		isShifted := slices.Contains([]arrow.Type{arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64, arrow.TIME32, arrow.TIME64}, t.ID())
		if isShifted && !isUTC {
			return arrow.BinaryTypes.String
		}
		return cmp.Or(jdbcTypes[t.ID()], t)
	}
}

// withoutZone leaves a timestamp in UTC, because the driver's getObject throws on one with a zone.
func withoutZone(t arrow.DataType) arrow.DataType {
	if timestamp, ok := t.(*arrow.TimestampType); ok {
		return &arrow.TimestampType{Unit: timestamp.Unit}
	}
	return t
}

// mapTypes replaces each type that has no children, outside unions.
func mapTypes(fields []arrow.Field, replace func(arrow.DataType) arrow.DataType) []arrow.Field {
	fields = slices.Clone(fields)
	for i, f := range fields {
		if children := arrowcast.Children(f.Type); len(children) > 0 && !arrow.IsUnion(f.Type.ID()) {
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
	return arrow.NewSchema(mapTypes(mapTypes(schema.Fields(), jdbcConversion(ctx)), withoutZone), nil)
}

// ParameterTypes is [clientTypes] for parameters. The driver puts a number of milliseconds into a time of any unit.
func ParameterTypes(ctx context.Context, parameters []arrow.Field) *arrow.Schema {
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
	result := clientTypes(ctx, schema)
	// Each column has its own converter, since a result may repeat a name, or have types that no table has.
	converters := make([]*arrowcast.Converter, schema.NumFields())
	for i, f := range schema.Fields() {
		from := singleColumn(f.Type)
		to := mapTypes(from.Fields(), jdbcConversion(ctx))
		if arrow.TypeEqual(to[0].Type, f.Type) {
			continue
		}
		var err error
		if converters[i], err = arrowcast.Retype(from, arrow.NewSchema(to, nil)); err != nil {
			return nil, err
		}
	}
	return (&jdbcConverter{result: result, columns: converters, send: send}).each, nil
}

type jdbcConverter struct {
	result  *arrow.Schema
	columns []*arrowcast.Converter // nil for those that keep their buffers
	send    func(arrow.RecordBatch) error
}

// each sends rows, in halves if they grow too large.
func (c *jdbcConverter) each(rows arrow.RecordBatch) error {
	converted, err := c.convert(rows)
	if n := rows.NumRows(); errors.Is(err, arrowbatch.ErrTooLarge) && n > 1 {
		if err := c.each(rows.NewSlice(0, n/2)); err != nil {
			return err
		}
		return c.each(rows.NewSlice(n/2, n))
	}
	if err != nil {
		return err
	}
	return c.send(converted)
}

func (c *jdbcConverter) convert(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	columns := slices.Clone(rows.Columns())
	for i, converter := range c.columns {
		if converter != nil {
			converted, err := converter.Convert(array.NewRecordBatch(singleColumn(columns[i].DataType()), columns[i:i+1], rows.NumRows()))
			if err != nil {
				return nil, err
			}
			columns[i] = converted.Column(0)
		}
		if wanted := c.result.Field(i).Type; !arrow.TypeEqual(columns[i].DataType(), wanted) {
			columns[i] = array.MakeFromData(withType(columns[i].Data(), wanted))
		}
	}
	return array.NewRecordBatch(c.result, columns, rows.NumRows()), nil
}

func singleColumn(t arrow.DataType) *arrow.Schema {
	return arrow.NewSchema([]arrow.Field{{Name: "value", Type: t, Nullable: true}}, nil)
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

// ClientSchema returns a table's columns as the client of ctx gets them from a selection.
func ClientSchema(ctx context.Context, table *arrow.Schema) *arrow.Schema {
	return announced(ctx, clientTypes(ctx, table))
}
