// Package pgtypes converts between Arrow and PostgreSQL's types, in the text and the binary format of its protocol.
// A value converts exactly, or it is an error.
package pgtypes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"
)

// Base is a type that is not an array.
type Base struct {
	OID   uint32 `json:"oid"`
	Array uint32 `json:"array"` // the OID of its arrays
	Name  string `json:"name"`  // in pg_type
	SQL   string `json:"sql"`   // as format_type gives it
	// Size is in bytes, or -1 if it varies.
	Size     int16  `json:"size"`
	Category string `json:"category"`
	// DuckDB is the type of a parameter's constant. It is empty for text, which takes the type of its place.
	DuckDB string `json:"duckdb"`
}

// Bases are the types of results and parameters. It must not be changed.
var Bases = []Base{
	{pgtype.TextOID, pgtype.TextArrayOID, "text", "text", -1, "S", ""},
	{pgtype.Int8OID, pgtype.Int8ArrayOID, "int8", "bigint", 8, "N", "BIGINT"},
	{pgtype.Int4OID, pgtype.Int4ArrayOID, "int4", "integer", 4, "N", "INTEGER"},
	{pgtype.Int2OID, pgtype.Int2ArrayOID, "int2", "smallint", 2, "N", "SMALLINT"},
	{pgtype.BoolOID, pgtype.BoolArrayOID, "bool", "boolean", 1, "B", "BOOLEAN"},
	{pgtype.Float4OID, pgtype.Float4ArrayOID, "float4", "real", 4, "N", "REAL"},
	{pgtype.Float8OID, pgtype.Float8ArrayOID, "float8", "double precision", 8, "N", "DOUBLE"},
	{pgtype.NumericOID, pgtype.NumericArrayOID, "numeric", "numeric", -1, "N", "DECIMAL"},
	{pgtype.ByteaOID, pgtype.ByteaArrayOID, "bytea", "bytea", -1, "U", "BLOB"},
	{pgtype.DateOID, pgtype.DateArrayOID, "date", "date", 4, "D", "DATE"},
	{pgtype.TimeOID, pgtype.TimeArrayOID, "time", "time without time zone", 8, "D", "TIME"},
	{pgtype.TimestampOID, pgtype.TimestampArrayOID, "timestamp", "timestamp without time zone", 8, "D", "TIMESTAMP"},
	{pgtype.TimestamptzOID, pgtype.TimestamptzArrayOID, "timestamptz", "timestamp with time zone", 8, "D", "TIMESTAMPTZ"},
	{pgtype.IntervalOID, pgtype.IntervalArrayOID, "interval", "interval", 16, "T", "INTERVAL"},
	{pgtype.UUIDOID, pgtype.UUIDArrayOID, "uuid", "uuid", 16, "U", "UUID"},
	{pgtype.JSONOID, pgtype.JSONArrayOID, "json", "json", -1, "U", "JSON"},
	{pgtype.JSONBOID, pgtype.JSONBArrayOID, "jsonb", "jsonb", -1, "U", "JSON"},
	{pgtype.VarcharOID, pgtype.VarcharArrayOID, "varchar", "character varying", -1, "S", ""},
	{pgtype.BPCharOID, pgtype.BPCharArrayOID, "bpchar", "character", -1, "S", ""},
	{pgtype.NameOID, pgtype.NameArrayOID, "name", "name", 64, "S", ""},
	{pgtype.QCharOID, pgtype.QCharArrayOID, "char", `"char"`, 1, "Z", ""},
	{pgtype.OIDOID, pgtype.OIDArrayOID, "oid", "oid", 4, "N", "UINTEGER"},
}

// baseOf returns the type with an OID, or the type of its elements.
func baseOf(oid uint32) (_ Base, isArray, found bool) {
	for _, b := range Bases {
		if b.OID == oid || b.Array == oid {
			return b, b.Array == oid, true
		}
	}
	return Base{}, false, false
}

// ArrayOf returns the OID of the arrays of a type, and that of text[] if it has none.
func ArrayOf(oid uint32) uint32 {
	if b, _, found := baseOf(oid); found {
		return b.Array
	}
	return pgtype.TextArrayOID
}

// InDuckDB returns DuckDB's type for a parameter. It is empty for text, and for an unknown type.
func InDuckDB(oid uint32) string {
	b, isArray, _ := baseOf(oid)
	if isArray {
		return cmp.Or(b.DuckDB, "VARCHAR") + "[]"
	}
	return b.DuckDB
}

var otherNames = map[string]string{"int": "int4", "decimal": "numeric", "double": "float8", "blob": "bytea"}

// Named returns the OID of a type by any of its names in lower case, or 0.
func Named(name string) uint32 {
	at := slices.IndexFunc(Bases, func(b Base) bool { return b.Name == name || b.SQL == name || b.Name == otherNames[name] })
	if at < 0 {
		return 0
	}
	return Bases[at].OID
}

// Type is the type of a column.
type Type struct {
	OID uint32
	// Size is in bytes, or -1 if it varies. Modifier has the precision and scale of a numeric, and is -1 for other types.
	Size     int16
	Modifier int32
}

// HintKey is the key of a field's metadata by which a worker names a type that Arrow lacks, such as uuid for text and oid for
// uint32. That of a list names the type of its elements, or is int2vector or oidvector.
const HintKey = "tidemark:postgres"

// Of returns the type that holds every value of a field.
func Of(field arrow.Field) Type {
	element, isList := elementOf(field)
	if vector := vectorOID(field); vector != 0 {
		return Type{OID: vector, Size: -1, Modifier: -1}
	}
	b := resultBase(scalarOID(element))
	t := Type{OID: b.OID, Size: b.Size, Modifier: -1}
	if isList {
		t.OID = b.Array
		t.Size = -1
	}
	if d, ok := element.Type.(arrow.DecimalType); ok && d.GetScale() >= 0 && d.GetScale() <= d.GetPrecision() {
		t.Modifier = numericModifier(d.GetPrecision(), d.GetScale())
	} else if element.Type.ID() == arrow.UINT64 {
		t.Modifier = numericModifier(20, 0)
	}
	return t
}

func numericModifier(precision, scale int32) int32 { return (precision<<16 | scale) + 4 }

// elementOf returns the elements of a list, or else the field itself.
func elementOf(field arrow.Field) (_ arrow.Field, isList bool) {
	list, isList := field.Type.(arrow.ListLikeType)
	if !isList || field.Type.ID() == arrow.MAP {
		return field, false
	}
	element := list.ElemField()
	if field.Metadata.FindKey(HintKey) >= 0 {
		element.Metadata = field.Metadata
	}
	return element, true
}

func hintOf(field arrow.Field) string {
	if hint, ok := field.Metadata.GetValue(HintKey); ok {
		return hint
	}
	extension, _ := field.Metadata.GetValue("ARROW:extension:name")
	return strings.TrimPrefix(extension, "arrow.")
}

var plainOIDs = map[arrow.Type]uint32{
	arrow.BOOL: pgtype.BoolOID, arrow.INT8: pgtype.Int2OID, arrow.UINT8: pgtype.Int2OID, arrow.INT16: pgtype.Int2OID,
	arrow.UINT16: pgtype.Int4OID, arrow.INT32: pgtype.Int4OID, arrow.UINT32: pgtype.Int8OID, arrow.INT64: pgtype.Int8OID,
	arrow.FLOAT16: pgtype.Float4OID, arrow.FLOAT32: pgtype.Float4OID, arrow.FLOAT64: pgtype.Float8OID,
	arrow.UINT64: pgtype.NumericOID, arrow.DECIMAL32: pgtype.NumericOID, arrow.DECIMAL64: pgtype.NumericOID,
	arrow.DECIMAL128: pgtype.NumericOID, arrow.DECIMAL256: pgtype.NumericOID,
	arrow.BINARY: pgtype.ByteaOID, arrow.LARGE_BINARY: pgtype.ByteaOID, arrow.BINARY_VIEW: pgtype.ByteaOID,
	arrow.FIXED_SIZE_BINARY: pgtype.ByteaOID, arrow.DATE32: pgtype.DateOID, arrow.DATE64: pgtype.DateOID, arrow.TIME32: pgtype.TimeOID,
	arrow.DURATION: pgtype.IntervalOID, arrow.INTERVAL_MONTHS: pgtype.IntervalOID, arrow.INTERVAL_DAY_TIME: pgtype.IntervalOID,
	arrow.INTERVAL_MONTH_DAY_NANO: pgtype.IntervalOID,
}

// scalarOID gives json for a list, since the lists within a list may differ in length. Times in nanoseconds are text, because
// PostgreSQL's have microseconds, and drivers misread further digits.
func scalarOID(field arrow.Field) uint32 {
	switch t := field.Type.(type) {
	case *arrow.StringType, *arrow.LargeStringType:
		if oid, ok := textHints[hintOf(field)]; ok {
			return oid
		}
	case *arrow.FixedSizeBinaryType:
		if t.ByteWidth == 16 && hintOf(field) == "uuid" {
			return pgtype.UUIDOID
		}
	case *arrow.Uint32Type:
		if oid, ok := uint32Hints[hintOf(field)]; ok {
			return oid
		}
	case *arrow.TimestampType:
		if t.Unit != arrow.Nanosecond && t.TimeZone != "" {
			return pgtype.TimestamptzOID
		}
		if t.Unit != arrow.Nanosecond {
			return pgtype.TimestampOID
		}
	case *arrow.Time64Type:
		if t.Unit != arrow.Nanosecond {
			return pgtype.TimeOID
		}
	case arrow.NestedType:
		return pgtype.JSONOID
	}
	if oid, ok := plainOIDs[field.Type.ID()]; ok {
		return oid
	}
	return pgtype.TextOID
}

// Error says that a value cannot be converted.
type Error struct {
	// Code is the SQLSTATE.
	Code    string
	Message string
}

func (e *Error) Error() string { return e.Message }

func errorf(code, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}
