package sqlwrite

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
)

// sqlType is a type as a statement names it. The zero value is none.
type sqlType struct {
	name             string // PostgreSQL's short one if it has the type, and otherwise as written, with its schema
	modifiers        int    // how many of precision and scale are given
	precision, scale int32
	isArray          bool
	hasFields        bool // an interval is cut to some, as in DAY TO HOUR
}

// The precision and scale of a numeric that declares none.
const maxPrecision, defaultScale = 38, 9

var typeAliases = map[string]string{
	"smallint": "int2", "int": "int4", "integer": "int4", "bigint": "int8", "real": "float4", "double": "float8", "decimal": "numeric",
	"boolean": "bool", "string": "text", "character": "char", "bpchar": "char", "blob": "bytea", "datetime": "timestamp",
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
	written := p.name()
	word := strings.ToLower(written.text)
	t := sqlType{name: cmp.Or(typeAliases[word], word)}
	switch {
	case p.take("."):
		t.name = written.text + "." + p.name().text
	case written.isQuoted && word != written.text:
		t.name = written.text
	case word == "double":
		p.take("precision")
	case t.name == "char" && p.take("varying"):
		t.name = "varchar"
	case word == "bit":
		p.take("varying")
	case word == "interval":
		for p.is("year", "month", "day", "hour", "minute", "second", "to") {
			t.hasFields = true
			p.next()
		}
	}
	if t.isOnlyText() && p.is("(") { // its modifiers may be words
		p.skipParentheses()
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
	switch {
	case t.name == "char" && !p.isPostgres: // DuckDB's has no padding
		t.name = "varchar"
	case word == "bpchar" && t.modifiers == 0: // unlike char, it has any length
		t.name = word
	}
	t.isArray = p.take("[", "]") || p.take("array")
	return t
}

func (p *parser) modifier(of sqlType) int32 {
	n, err := strconv.ParseInt(p.number(), 10, 32)
	if err != nil {
		p.fail(of.unknown())
	}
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

// textTypes names the types of PostgreSQL and its common extensions that tables lack, and store as text.
var textTypes = []string{
	otherType, "money", "inet", "cidr", "macaddr", "macaddr8", "xml", "tsvector", "tsquery", "bit", "varbit", "timetz", "name", "pg_lsn", "jsonpath",
	"regclass", "regtype", "point", "line", "lseg", "box", "path", "polygon", "circle", "int4range", "int8range", "numrange", "daterange", "tsrange",
	"tstzrange", "int4multirange", "int8multirange", "nummultirange", "datemultirange", "tsmultirange", "tstzmultirange", "citext", "hstore", "ltree",
	"bpchar",
}

// isOnlyText takes any name with a schema for a type of PostgreSQL. An unknown one without is more likely a mistake.
func (t sqlType) isOnlyText() bool {
	return strings.Contains(t.name, ".") || slices.Contains(textTypes, t.name)
}

// column is [sqlType.field], but takes the nearest type that holds the values if tables lack this one.
func (t sqlType) column(column string) (arrow.Field, caveat, error) {
	exact, err := t.field(column)
	nearest := sqlType{name: "text", isArray: t.isArray}
	var difference caveat
	switch {
	case t.isUnboundedNumeric():
		return exact, withoutPrecision, err
	case err == nil:
		return exact, "", nil
	case t.name == "oid":
		nearest.name = "int8"
	case t.name == "varchar", t.name == "char":
		if t.modifiers > 1 || (t.modifiers == 1 && (t.precision < 1 || t.precision > arrowcast.MaxLength)) {
			return exact, "", invalidAs("22023", "the length of column %.100q must be from 1 to %d", column, arrowcast.MaxLength)
		}
	case slices.Contains([]string{"time", "timestamp", "timestamptz", "interval"}, t.name) && t.modifiers < 2 && t.precision <= 6:
		nearest.name = t.name
		difference = withoutRounding
	case t.isOnlyText(), t.name == "numeric", extensionNames[t.name] != "" && t.modifiers == 0:
		nearest.isArray = t.isArray && t.name != "box" // whose arrays have another delimiter
		difference = asText
	default:
		return exact, "", err
	}
	field, err := nearest.field(column)
	return field, difference, err
}

// field returns a nullable column of exactly the type.
func (t sqlType) field(column string) (arrow.Field, error) {
	field := arrow.Field{Name: column, Type: t.element(), Nullable: true}
	extension, isExtension := extensionNames[t.name]
	switch {
	case field.Type == nil, isExtension && t.isArray, t.hasFields:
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
	case t.name == "numeric" && t.scale >= 0 && t.precision >= max(t.scale, 1) && t.precision <= maxPrecision:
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
