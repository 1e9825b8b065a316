package laketypes

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/iceberg-go"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

const maxPrecision = 38 // of an Iceberg decimal

// leaf returns the two steps of a type without children, and sets the node's rule.
func (b builder) leaf(n *node, f arrow.Field, path string) (cast, stored arrow.DataType, err error) {
	if same := sameValues(f.Type); same != nil {
		return same, same, nil
	}
	int32Type, int64Type := arrow.PrimitiveTypes.Int32, arrow.PrimitiveTypes.Int64
	part := func(position int, name string, t arrow.DataType) arrow.Field {
		return b.field(name, t, false, derivedID(n.id, position))
	}
	rounded := func(to arrow.DataType, divisor int64, note string) arrow.DataType {
		if b.exact {
			return int64Type
		}
		n.rule = floorRule(divisor, note)
		return to
	}
	switch t := f.Type.(type) {
	case *arrow.TimestampType:
		micros := &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: t.TimeZone}
		if t.Unit != arrow.Nanosecond {
			return micros, micros, nil
		}
		return t, rounded(micros, 1000, nanosecondNote), nil
	case *arrow.Time32Type:
		return arrow.FixedWidthTypes.Time64us, n.storedTime(), nil
	case *arrow.Time64Type:
		if t.Unit != arrow.Nanosecond {
			return t, n.storedTime(), nil
		}
		return t, rounded(n.storedTime(), 1000, nanosecondNote), nil
	case *arrow.Date64Type:
		return t, rounded(arrow.FixedWidthTypes.Date32, 24*60*60*1000, "milliseconds are rounded down to the day"), nil
	case *arrow.DurationType:
		n.rule.note = fmt.Sprintf("a duration is a count of %s", t.Unit)
		return t, int64Type, nil
	case *arrow.MonthIntervalType:
		n.rule.note = "an interval is a count of months"
		return t, int32Type, nil
	case *arrow.DayTimeIntervalType:
		n.rule = intervalRule
		return t, arrow.StructOf(part(0, "days", int32Type), part(1, "milliseconds", int32Type)), nil
	case *arrow.MonthDayNanoIntervalType:
		n.rule = intervalRule
		return t, arrow.StructOf(part(0, "months", int32Type), part(1, "days", int32Type), part(2, "nanoseconds", int64Type)), nil
	case arrow.DecimalType:
		scale := max(t.GetScale(), 0)
		precision := max(t.GetPrecision()-t.GetScale(), 0) + scale
		if precision <= maxPrecision {
			n.rule.encode = checkPrecision
			same := &arrow.Decimal128Type{Precision: precision, Scale: scale}
			return same, same, nil
		}
		if t.GetScale() >= 0 && precision <= 2*maxPrecision {
			n.rule = decimalTextRule
			return &arrow.Decimal256Type{Precision: precision, Scale: scale}, arrow.BinaryTypes.String, nil
		}
	case *arrow.FixedSizeBinaryType:
		if t.ByteWidth == 16 && isUUID(f) {
			return t, extensions.NewUUIDType(), nil
		}
		if t.ByteWidth > 0 {
			return t, t, nil
		}
	}
	return nil, nil, unsupported("%q has the type %s", path, f.Type)
}

const nanosecondNote = "nanoseconds are rounded down to microseconds"

// sameValues returns the Iceberg type that holds every value of t as it is, or nil if that depends on t's parameters.
func sameValues(t arrow.DataType) arrow.DataType {
	switch t.ID() {
	case arrow.BOOL, arrow.INT32, arrow.INT64, arrow.FLOAT32, arrow.FLOAT64, arrow.DATE32, arrow.STRING, arrow.BINARY:
		return t
	case arrow.INT8, arrow.INT16, arrow.UINT8, arrow.UINT16:
		return arrow.PrimitiveTypes.Int32
	case arrow.UINT32:
		return arrow.PrimitiveTypes.Int64
	case arrow.UINT64:
		return &arrow.Decimal128Type{Precision: 20}
	case arrow.FLOAT16:
		return arrow.PrimitiveTypes.Float32
	case arrow.LARGE_STRING, arrow.NULL: // a null that cannot be left out, such as the element of a list
		return arrow.BinaryTypes.String
	case arrow.LARGE_BINARY:
		return arrow.BinaryTypes.Binary
	}
	return nil
}

func isUUID(f arrow.Field) bool {
	announced := arrowcast.WithExtensions(arrow.NewSchema([]arrow.Field{f}, nil)).Field(0)
	name, _ := announced.Metadata.GetValue("ARROW:extension:name")
	return name == "arrow.uuid"
}

func icebergField(f arrow.Field) iceberg.NestedField {
	return iceberg.NestedField{ID: int(FieldID(f)), Name: f.Name, Type: icebergType(f.Type), Required: !f.Nullable}
}

// icebergType names a stored type.
func icebergType(stored arrow.DataType) iceberg.Type {
	var children []iceberg.NestedField
	for _, f := range arrowcast.Children(stored) {
		children = append(children, icebergField(f))
	}
	switch t := stored.(type) {
	case *arrow.StructType:
		return &iceberg.StructType{FieldList: children}
	case *arrow.ListType:
		return &iceberg.ListType{ElementID: children[0].ID, Element: children[0].Type, ElementRequired: children[0].Required}
	case *arrow.MapType:
		key, value := children[0], children[1]
		return &iceberg.MapType{KeyID: key.ID, KeyType: key.Type, ValueID: value.ID, ValueType: value.Type, ValueRequired: value.Required}
	case *arrow.Decimal128Type:
		return iceberg.DecimalTypeOf(int(t.Precision), int(t.Scale))
	case *arrow.FixedSizeBinaryType:
		return iceberg.FixedTypeOf(t.ByteWidth)
	case *arrow.TimestampType:
		if t.TimeZone == "" {
			return iceberg.TimestampType{}
		}
		return iceberg.TimestampTzType{}
	}
	return primitives[stored.ID()]
}

var primitives = map[arrow.Type]iceberg.Type{
	arrow.BOOL: iceberg.BooleanType{}, arrow.INT32: iceberg.Int32Type{}, arrow.INT64: iceberg.Int64Type{},
	arrow.FLOAT32: iceberg.Float32Type{}, arrow.FLOAT64: iceberg.Float64Type{}, arrow.DATE32: iceberg.DateType{},
	arrow.TIME64: iceberg.TimeType{}, arrow.STRING: iceberg.StringType{}, arrow.BINARY: iceberg.BinaryType{},
	arrow.EXTENSION: iceberg.UUIDType{},
}
