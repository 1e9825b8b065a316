package arrowtext

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
)

// MaxDepth is how deeply types and JSON values may nest.
const MaxDepth = 64

var simpleTypes = map[string]arrow.DataType{
	"null": arrow.Null, "bool": arrow.FixedWidthTypes.Boolean, "date": arrow.FixedWidthTypes.Date32, "date64": arrow.FixedWidthTypes.Date64,
	"int8": arrow.PrimitiveTypes.Int8, "int16": arrow.PrimitiveTypes.Int16, "int32": arrow.PrimitiveTypes.Int32, "int64": arrow.PrimitiveTypes.Int64,
	"uint8": arrow.PrimitiveTypes.Uint8, "uint16": arrow.PrimitiveTypes.Uint16, "uint32": arrow.PrimitiveTypes.Uint32, "uint64": arrow.PrimitiveTypes.Uint64,
	"float16": arrow.FixedWidthTypes.Float16, "float32": arrow.PrimitiveTypes.Float32, "float64": arrow.PrimitiveTypes.Float64,
	"string": arrow.BinaryTypes.String, "large_string": arrow.BinaryTypes.LargeString,
	"binary": arrow.BinaryTypes.Binary, "large_binary": arrow.BinaryTypes.LargeBinary,
}

// typeAliases are the spellings of SQL, Python and Arrow. Where those disagree about a width, the wider type is taken.
var typeAliases = map[string]string{
	"boolean": "bool", "tinyint": "int8", "smallint": "int16", "int": "int64", "integer": "int64", "bigint": "int64", "long": "int64",
	"real": "float32", "float": "float64", "double": "float64", "text": "string", "varchar": "string", "str": "string", "utf8": "string",
	"bytes": "binary", "blob": "binary", "date32": "date", "datetime": "timestamp", "time32": "time", "time64": "time",
	"numeric": "decimal", "decimal128": "decimal", "array": "list",
}

var timeUnits = map[string]arrow.TimeUnit{"s": arrow.Second, "ms": arrow.Millisecond, "us": arrow.Microsecond, "ns": arrow.Nanosecond}

// FormatType returns the name that [ParseSchema] reads. Types without one get Arrow's own.
func FormatType(t arrow.DataType) string {
	switch t := t.(type) {
	case *arrow.TimestampType:
		if t.TimeZone != "" {
			return fmt.Sprintf("timestamp(%s, %s)", t.Unit, t.TimeZone)
		}
		return fmt.Sprintf("timestamp(%s)", t.Unit)
	case *arrow.DurationType:
		return fmt.Sprintf("duration(%s)", t.Unit)
	case arrow.TemporalWithUnit:
		return fmt.Sprintf("time(%s)", t.TimeUnit())
	case arrow.DecimalType:
		return fmt.Sprintf("decimal(%d, %d)", t.GetPrecision(), t.GetScale())
	case *arrow.FixedSizeBinaryType:
		return fmt.Sprintf("binary(%d)", t.ByteWidth)
	case *arrow.MapType:
		return fmt.Sprintf("map<%s, %s>", FormatType(t.KeyType()), FormatType(t.ItemType()))
	case *arrow.FixedSizeListType:
		return fmt.Sprintf("list<%s, %d>", FormatType(t.Elem()), t.Len())
	case arrow.ListLikeType:
		return "list<" + FormatType(t.Elem()) + ">"
	case *arrow.StructType:
		return "struct<" + FormatFields(t.Fields()) + ">"
	}
	for name, simple := range simpleTypes {
		if simple.ID() == t.ID() {
			return name
		}
	}
	return t.String()
}

// FormatName returns a column's name as ParseSchema reads it.
func FormatName(name string) string {
	if name == "" || strings.ContainsFunc(name, endsWord) {
		return strconv.Quote(name)
	}
	return name
}

// FormatFields returns the text that ParseSchema reads.
func FormatFields(fields []arrow.Field) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = FormatName(f.Name) + " " + FormatType(f.Type)
		if !f.Nullable {
			parts[i] += " not null"
		}
	}
	return strings.Join(parts, ", ")
}

// ParseSchema reads columns such as `id int64 not null, "unit price" decimal(9, 2), tags list<string>`. A colon or an equals
// sign may stand between a name and its type.
func ParseSchema(text string) (*arrow.Schema, error) {
	p := typeParser{rest: text}
	fields := p.fields(0)
	if err := p.end(); err != nil {
		return nil, err
	}
	return arrow.NewSchema(fields, nil), nil
}

// typeParser is a recursive-descent parser. Its first error empties the input, which ends every loop.
type typeParser struct {
	rest string
	err  error
}

func (p *typeParser) fail(format string, args ...any) arrow.DataType {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
	p.rest = ""
	return arrow.Null
}

func (p *typeParser) end() error {
	if rest := strings.TrimSpace(p.rest); rest != "" {
		p.fail("unexpected %s", Quote(rest))
	}
	return p.err
}

func (p *typeParser) accept(token string) bool {
	p.rest = strings.TrimSpace(p.rest)
	if len(p.rest) < len(token) || !strings.EqualFold(p.rest[:len(token)], token) {
		return false
	}
	p.rest = p.rest[len(token):]
	return true
}

func (p *typeParser) expect(token string) {
	if !p.accept(token) {
		p.fail("expected %q before %s", token, Quote(p.rest))
	}
}

func endsWord(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(" ,:=<>()[]\"", r) }

func (p *typeParser) word() string {
	p.rest = strings.TrimSpace(p.rest)
	if quoted, err := strconv.QuotedPrefix(p.rest); err == nil && quoted[0] == '"' {
		p.rest = p.rest[len(quoted):]
		word, _ := strconv.Unquote(quoted)
		return word
	}
	end := strings.IndexFunc(p.rest+" ", endsWord)
	word := p.rest[:end]
	p.rest = p.rest[end:]
	return word
}

func (p *typeParser) number(text string, low, high int) int {
	n, err := strconv.Atoi(text)
	if err != nil || n < low || n > high {
		p.fail("%s is not a number from %d to %d", Quote(text), low, high)
		return low
	}
	return n
}

func (p *typeParser) fields(depth int) []arrow.Field {
	var fields []arrow.Field
	for more := true; more; more = p.accept(",") {
		name := p.word()
		if name == "" || !utf8.ValidString(name) {
			p.fail("expected a column name before %s", Quote(p.rest))
		}
		if slices.ContainsFunc(fields, func(f arrow.Field) bool { return f.Name == name }) {
			p.fail("column %q is named twice", name)
		}
		_ = p.accept(":") || p.accept("=")
		fields = append(fields, arrow.Field{Name: name, Type: p.dataType(depth), Nullable: !p.accept("not null")})
	}
	return fields
}

func (p *typeParser) arguments() []string {
	if !p.accept("(") && !p.accept("[") {
		return nil
	}
	end := strings.IndexAny(p.rest, ")]")
	if end < 0 {
		p.fail("a bracket is not closed")
		return nil
	}
	args := strings.Split(strings.ReplaceAll(p.rest[:end], " ", ""), ",")
	p.rest = p.rest[end+1:]
	return args
}

func (p *typeParser) dataType(depth int) arrow.DataType {
	if depth > MaxDepth {
		return p.fail("types nest more than %d deep", MaxDepth)
	}
	name := strings.ToLower(p.word())
	if alias, ok := typeAliases[name]; ok {
		name = alias
	}
	switch name {
	case "":
		return p.fail("a type is missing; write columns as in \"id int64, name string\"")
	case "list", "map", "struct":
		return p.nested(name, depth+1)
	case "timestamp", "timestamptz", "time", "duration":
		return p.temporal(name, p.arguments())
	case "decimal":
		args := p.arguments()
		if len(args) != 2 {
			return p.fail("decimal needs a precision and a scale, as in decimal(12, 2)")
		}
		precision := p.number(args[0], 1, 76)
		return decimalOf(precision, p.number(args[1], 0, precision))
	case "binary":
		if args := p.arguments(); args != nil {
			return &arrow.FixedSizeBinaryType{ByteWidth: p.number(strings.Join(args, ","), 1, 1<<20)}
		}
	}
	if t, ok := simpleTypes[name]; ok {
		return t
	}
	names := append(slices.Sorted(maps.Keys(simpleTypes)), "timestamp", "time", "duration", "decimal", "list", "map", "struct")
	if near := nearest.Name(name, names); near != "" {
		return p.fail("unknown type %q; did you mean %s?", name, near)
	}
	return p.fail("unknown type %q; the types are %s", name, strings.Join(names, ", "))
}

func decimalOf(precision, scale int) arrow.DataType {
	if precision > 38 {
		return &arrow.Decimal256Type{Precision: int32(precision), Scale: int32(scale)}
	}
	return &arrow.Decimal128Type{Precision: int32(precision), Scale: int32(scale)}
}

func (p *typeParser) nested(name string, depth int) arrow.DataType {
	p.expect("<")
	defer p.expect(">")
	if name == "struct" {
		return arrow.StructOf(p.fields(depth)...)
	}
	first := p.dataType(depth)
	switch {
	case name == "map":
		p.expect(",")
		return arrow.MapOf(first, p.dataType(depth))
	case p.accept(","):
		return arrow.FixedSizeListOf(int32(p.number(p.word(), 1, 1<<20)), first)
	}
	return arrow.ListOf(first)
}

func (p *typeParser) temporal(name string, args []string) arrow.DataType {
	unit, known := arrow.Microsecond, true
	if len(args) > 0 {
		unit, known = timeUnits[args[0]]
	}
	switch {
	case !known:
		return p.fail("the unit of a %s is s, ms, us or ns, not %q", name, args[0])
	case len(args) == 2 && name == "timestamp":
		t := &arrow.TimestampType{Unit: unit, TimeZone: strings.TrimPrefix(args[1], "tz=")}
		if _, err := t.GetZone(); err != nil {
			return p.fail("unknown time zone %q", t.TimeZone)
		}
		return t
	case len(args) > 1:
		return p.fail("%s has too many arguments", name)
	case name == "timestamp":
		return &arrow.TimestampType{Unit: unit}
	case name == "timestamptz":
		return &arrow.TimestampType{Unit: unit, TimeZone: "UTC"}
	case name == "duration":
		return &arrow.DurationType{Unit: unit}
	case unit <= arrow.Millisecond:
		return &arrow.Time32Type{Unit: unit}
	}
	return &arrow.Time64Type{Unit: unit}
}

// Quote quotes a user's text for a message, shortened if it is long.
func Quote(text string) string {
	const most = 60
	if len(text) > most {
		return strconv.Quote(strings.ToValidUTF8(text[:most], "")) + "..."
	}
	return strconv.Quote(text)
}

// Column describes a column to people and scripts.
type Column struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Nullable bool   `json:"nullable"`
}

// Columns describes the columns of a schema.
func Columns(schema *arrow.Schema) []Column {
	columns := make([]Column, schema.NumFields())
	for i, f := range schema.Fields() {
		columns[i] = Column{f.Name, FormatType(f.Type), f.Nullable}
	}
	return columns
}
