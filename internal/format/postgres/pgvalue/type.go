// Package pgvalue converts between PostgreSQL's text for a value and the cells of package rowcodec. A value converts exactly, or
// it is an error. The text must have been made with DateStyle=ISO, TimeZone=UTC, bytea_output=hex and extra_float_digits above 0.
package pgvalue

import (
	"github.com/apache/arrow-go/v18/arrow"
)

// Kind is how the values of a type are stored. The texts are stored too.
type Kind string

// The kinds. Text is for every type that has no other.
const (
	Text        Kind = ""
	Bool        Kind = "bool"
	Int16       Kind = "int16"
	Int32       Kind = "int32"
	Int64       Kind = "int64"
	Float32     Kind = "float32"
	Float64     Kind = "float64"
	Decimal     Kind = "decimal"
	Binary      Kind = "binary"
	Date        Kind = "date"
	Time        Kind = "time"
	Timestamp   Kind = "timestamp"
	TimestampTZ Kind = "timestamptz"
)

// Type is the type of a column. The zero value is text.
type Type struct {
	Kind      Kind  `json:"kind,omitempty"`
	Precision int32 `json:"precision,omitempty"`
	Scale     int32 `json:"scale,omitempty"`
	// Delimiter separates the elements of an array, which have the Kind. It is 0 for other types.
	Delimiter byte `json:"delimiter,omitempty"`
}

// builtin has PostgreSQL's fixed OIDs. 26 is the type oid, which is unsigned.
var builtin = map[uint32]Kind{
	16: Bool, 17: Binary, 20: Int64, 21: Int16, 23: Int32, 26: Int64, 700: Float32, 701: Float64,
	1082: Date, 1083: Time, 1114: Timestamp, 1184: TimestampTZ,
}

// NumericOID is the object id of the type numeric.
const NumericOID = 1700

const maxPrecision = 38

// Of returns the type for one of PostgreSQL's that is neither a domain nor an array.
func Of(oid uint32, modifier int32) Type {
	if oid != NumericOID {
		return Type{Kind: builtin[oid]}
	}
	if modifier < 4 {
		return Type{}
	}
	precision := (modifier - 4) >> 16
	scale := (modifier - 4) & 0x7ff // a negative scale is above 1023 here
	if precision > maxPrecision || scale > precision {
		return Type{}
	}
	return Type{Kind: Decimal, Precision: precision, Scale: scale}
}

// AsKey returns the type for a column of a primary key, which holds floats and arrays as text.
func (t Type) AsKey() Type {
	if t.Delimiter != 0 || t.Kind == Float32 || t.Kind == Float64 {
		return Type{}
	}
	return t
}

var arrowTypes = map[Kind]arrow.DataType{
	Text:        arrow.BinaryTypes.String,
	Bool:        arrow.FixedWidthTypes.Boolean,
	Int16:       arrow.PrimitiveTypes.Int16,
	Int32:       arrow.PrimitiveTypes.Int32,
	Int64:       arrow.PrimitiveTypes.Int64,
	Float32:     arrow.PrimitiveTypes.Float32,
	Float64:     arrow.PrimitiveTypes.Float64,
	Binary:      arrow.BinaryTypes.Binary,
	Date:        arrow.FixedWidthTypes.Date32,
	Time:        arrow.FixedWidthTypes.Time64us,
	Timestamp:   &arrow.TimestampType{Unit: arrow.Microsecond},
	TimestampTZ: &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"},
}

// OfArrow returns the type of a table's column. It reports false for a list, and for a type that no capture makes.
func OfArrow(column arrow.DataType) (Type, bool) {
	if decimal, isDecimal := column.(*arrow.Decimal128Type); isDecimal {
		return Type{Kind: Decimal, Precision: decimal.Precision, Scale: decimal.Scale}, decimal.Scale >= 0
	}
	for kind, candidate := range arrowTypes {
		if arrow.TypeEqual(column, candidate) {
			return Type{Kind: kind}, true
		}
	}
	return Type{}, false
}

// Arrow returns the type of the table's column.
func (t Type) Arrow() arrow.DataType {
	element := arrowTypes[t.Kind]
	if t.Kind == Decimal {
		element = &arrow.Decimal128Type{Precision: t.Precision, Scale: t.Scale}
	}
	if t.Delimiter != 0 {
		return arrow.ListOf(element)
	}
	return element
}
