package sqlwrite

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/pgtypes"
)

// sqlType is a type as a statement names it. The zero value is none.
type sqlType struct {
	name             string // PostgreSQL's short one, if it has the type
	modifiers        int    // how many of precision and scale are given
	precision, scale int32
	isArray          bool
}

// A numeric without a precision gets these.
const maxPrecision, defaultScale = 38, 9

var typeAliases = map[string]string{
	"smallint": "int2", "int": "int4", "integer": "int4", "bigint": "int8", "real": "float4", "double": "float8", "decimal": "numeric",
	"boolean": "bool", "string": "text", "character": "char", "blob": "bytea", "datetime": "timestamp",
}

var plainTypes = map[string]arrow.DataType{
	"tinyint": arrow.PrimitiveTypes.Int8, "int2": arrow.PrimitiveTypes.Int16, "int4": arrow.PrimitiveTypes.Int32, "int8": arrow.PrimitiveTypes.Int64,
	"utinyint": arrow.PrimitiveTypes.Uint8, "usmallint": arrow.PrimitiveTypes.Uint16, "uinteger": arrow.PrimitiveTypes.Uint32,
	"ubigint": arrow.PrimitiveTypes.Uint64, "float4": arrow.PrimitiveTypes.Float32, "float8": arrow.PrimitiveTypes.Float64,
	"float": arrow.PrimitiveTypes.Float64, "numeric": &arrow.Decimal128Type{Precision: maxPrecision, Scale: defaultScale},
	"text": arrow.BinaryTypes.String, "varchar": arrow.BinaryTypes.String, "json": arrow.BinaryTypes.String, "jsonb": arrow.BinaryTypes.String,
	"bool": arrow.FixedWidthTypes.Boolean, "bytea": arrow.BinaryTypes.Binary, "uuid": &arrow.FixedSizeBinaryType{ByteWidth: 16},
	"date": arrow.FixedWidthTypes.Date32, "time": arrow.FixedWidthTypes.Time64us, "interval": arrow.FixedWidthTypes.MonthDayNanoInterval,
	"timestamp": &arrow.TimestampType{Unit: arrow.Microsecond}, "timestamptz": &arrow.TimestampType{Unit: arrow.Microsecond, TimeZone: "UTC"},
}

var extensionNames = map[string]string{"uuid": "arrow.uuid", "json": "arrow.json", "jsonb": "arrow.json"}

var unitsByDigits = map[int32]arrow.TimeUnit{0: arrow.Second, 3: arrow.Millisecond, 6: arrow.Microsecond, 9: arrow.Nanosecond}

func (p *parser) sqlType() sqlType {
	p.take("pg_catalog", ".")
	word := strings.ToLower(p.name().text)
	t := sqlType{name: cmp.Or(typeAliases[word], word)}
	if word == "double" {
		p.take("precision")
	}
	if t.name == "char" && p.take("varying") {
		t.name = "varchar"
	}
	if p.take("(") {
		t.modifiers = 1
		t.precision = p.modifier(t)
		if p.take(",") {
			t.modifiers = 2
			t.scale = p.modifier(t)
		}
		p.expect(")")
	}
	if !p.take("without", "time", "zone") && p.take("with", "time", "zone") {
		t.name += "tz"
	}
	t.isArray = p.take("[", "]")
	return t
}

func (p *parser) modifier(of sqlType) int32 {
	n, err := strconv.ParseInt(p.text, 10, 32)
	if p.kind != sqllex.Number || err != nil {
		p.fail(of.unknown())
	}
	p.next()
	return int32(n)
}

func (t sqlType) unknown() error {
	return invalidAs("42704", "the type %.50s is not supported in this form; 'tidemark table create' has further types", t.name)
}

// typeOfOID returns the type of a parameter, which is none for 0.
func typeOfOID(oid uint32) sqlType {
	for _, base := range pgtypes.Bases {
		if base.OID == oid || base.Array == oid {
			return sqlType{name: base.Name, isArray: base.Array == oid}
		}
	}
	return sqlType{}
}

func (t sqlType) isUnboundedNumeric() bool { return t.name == "numeric" && t.modifiers == 0 }

// field returns a nullable column of the type.
func (t sqlType) field(column string) (arrow.Field, error) {
	field := arrow.Field{Name: column, Type: t.element(), Nullable: true}
	extension, isExtension := extensionNames[t.name]
	switch {
	case t.name == "char", t.name == "varchar" && t.modifiers > 0:
		return field, unsupported("the length in %s(%d) of column %.100q would not be enforced; use text", t.name, max(t.precision, 1), column)
	case strings.Contains(t.name, "serial"):
		return field, unsupported("the default that %.50s gives column %.100q would not be applied; use bigint, and give the values", t.name, column)
	case field.Type == nil, isExtension && t.isArray:
		return field, t.unknown()
	case isExtension:
		field.Metadata = arrow.NewMetadata([]string{"ARROW:extension:name", "ARROW:extension:metadata"}, []string{extension, ""})
	case t.isArray:
		field.Type = arrow.ListOf(field.Type)
	}
	return field, nil
}

// element returns nil for a type that is not supported.
func (t sqlType) element() arrow.DataType {
	const float32Bits, float64Bits = 24, 53
	plain := plainTypes[t.name]
	timestamp, isTimestamp := plain.(*arrow.TimestampType)
	unit, isUnit := unitsByDigits[t.precision]
	switch {
	case t.modifiers == 0:
		return plain
	case t.name == "numeric" && t.precision >= max(t.scale, 1) && t.precision <= maxPrecision:
		return &arrow.Decimal128Type{Precision: t.precision, Scale: t.scale}
	case t.modifiers > 1:
		return nil
	case t.name == "float" && t.precision <= float32Bits:
		return arrow.PrimitiveTypes.Float32
	case t.name == "float" && t.precision <= float64Bits, t.name == "time" && unit == arrow.Microsecond:
		return plain
	case isTimestamp && isUnit:
		return &arrow.TimestampType{Unit: unit, TimeZone: timestamp.TimeZone}
	}
	return nil
}
