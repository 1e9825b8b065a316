package sqlwrite

import (
	"bytes"
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// constant is a literal or a parameter in VALUES.
type constant struct {
	text      string
	isNull    bool
	isDefault bool // the word DEFAULT
	parameter int  // its number, or 0
	// own is the type before the cast. A text in quotes has none.
	own, cast sqlType
}

func (p *parser) constant() constant {
	if p.take("array", "[") {
		return p.array()
	}
	return p.scalar()
}

// assigned reads a value that a column gets.
func (p *parser) assigned() constant {
	if p.take("default") {
		return constant{isDefault: true}
	}
	return p.constant()
}

// inZone turns an instant with an offset into the time that a zone's clocks show, as PostgreSQL does for a column without a zone.
func (c constant) inZone(zone *time.Location) constant {
	const clock = "2006-01-02 15:04:05.999999999"
	for _, offset := range []string{"Z07:00", "Z07"} {
		if instant, err := time.Parse(clock+offset, c.text); err == nil {
			return constant{text: instant.In(zone).Format(clock), own: sqlType{name: "timestamp"}, cast: c.cast}
		}
	}
	return c
}

// bitLiteral is the type of B'101'. It is not the type of a cast to bit, which cuts its value.
const bitLiteral = "bit string"

var elementEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// array reads literals of one type after ARRAY[, and writes them in braces.
func (p *parser) array() (c constant) {
	elements := list(p, ",", func() string {
		e := p.scalar()
		if e.isNull {
			return "NULL"
		}
		kind := cmp.Or(e.cast, e.own, sqlType{name: "text"})
		c.own = cmp.Or(c.own, kind)
		isConverted := e.own.name != "" && e.own != kind
		if e.parameter > 0 || kind != c.own || kind.isArray || isConverted {
			p.unexpected()
		}
		return `"` + elementEscapes.Replace(e.text) + `"`
	})
	p.expect("]")
	c.text = "{" + strings.Join(elements, ",") + "}"
	c.own.name = cmp.Or(c.own.name, "text")
	c.own.isArray = true
	if p.take("::") {
		c.cast = p.sqlType()
	}
	return c
}

func (p *parser) scalar() (c constant) {
	switch {
	case p.kind == sqllex.Number, p.is("-"):
		c.text = p.number()
		c.own.name = "numeric"
	case p.kind == sqllex.String:
		c.text = p.quotedText()
	case p.kind == sqllex.Parameter && p.isPostgres:
		n, err := strconv.ParseUint(p.text[1:], 10, 16)
		if err != nil || n == 0 {
			p.unexpected()
		}
		p.next()
		c.parameter = int(n)
	case !p.isPostgres && p.take("?"):
		p.marks++
		c.parameter = p.marks
	case p.isPostgres && p.isPrefix("n"): // a char(n), whose spaces at the end PostgreSQL drops
		p.next()
		c.text = strings.TrimRight(p.quotedText(), " ")
	case p.isPostgres && p.isPrefix("b"): // a column of bits is text
		p.next()
		c.text = p.quotedText()
		c.own.name = bitLiteral
	case p.take("null"):
		c.isNull = true
	case p.is("true", "false"):
		c.text = strings.ToLower(p.next())
		c.own.name = "bool"
	default: // as in DATE '2026-12-31'
		c.own = p.sqlType()
		c.text = p.quotedText()
	}
	if p.take("::") {
		c.cast = p.sqlType()
	}
	return c
}

func (p *parser) number() string {
	isNegative := p.take("-")
	if p.kind != sqllex.Number {
		p.unexpected()
	}
	digits := p.next()
	if isNegative && strings.Trim(digits, "0.") != "" { // decimals have no negative zero
		return "-" + digits
	}
	return digits
}

func (p *parser) quotedText() string {
	if p.kind != sqllex.String || strings.IndexByte(p.text, 0) >= 0 {
		p.unexpected()
		return ""
	}
	if p.text[0] != 'e' && p.text[0] != 'E' {
		return sqllex.Unquote(p.next())
	}
	if !p.isPostgres && sqllex.IsContinued(p.text) {
		p.unexpected()
		return ""
	}
	text, err := sqllex.Unescape(p.next())
	if err != nil {
		p.fail(err)
	}
	return text
}

// assignment returns the text that a column's parser gets for a value of some type, or nil if that might give it another meaning.
type assignment func(text []byte) []byte

func unchanged(text []byte) []byte { return text }

func declined([]byte) []byte { return nil }

var printedNumber = regexp.MustCompile(`^(-?[1-9]\d*(\.\d+)?|0(\.\d+)?|-0\.0*[1-9]\d*)$`)

// localTime matches the dates and times that name no zone, as "epoch" does. A column with a zone would heed what their cast drops.
var localTime = regexp.MustCompile(`^\s*(-?infinity|\d+-\d+-\d+[\d:. T]*(BC)?)\s*$`)

func newAssignment(from sqlType, column arrow.Field, isPostgres bool) assignment {
	source, err := from.field("")
	isText := !from.isArray && (from.name == "text" || from.name == "varchar")
	switch {
	case from.name == bitLiteral && rowcodec.IsText(column.Type):
		return unchanged
	case err != nil, from.name == "float" && !isPostgres: // DuckDB's float has 32 bits
		return declined
	case isText, arrow.TypeEqual(source.Type, column.Type) && pgtypes.Of(source) == pgtypes.Of(column):
		return unchanged
	}
	convert := conversion(source.Type, column.Type)
	if from.isUnboundedNumeric() {
		return convert
	}
	parse := sqlrows.NewParser(source, time.UTC)
	var scratch [32]byte
	return func(text []byte) []byte {
		if _, err := parse(scratch[:0], text); err != nil { // the cast would fail, or round
			return nil
		}
		if rowcodec.IsText(column.Type) && from.modifiers > 0 { // it would add zeros
			return nil
		}
		return convert(text)
	}
}

// conversion is for the texts that are exact values of the type from.
func conversion(from, to arrow.DataType) assignment {
	onlyIf := func(isSafe func([]byte) bool, convert assignment) assignment {
		return func(text []byte) []byte {
			if !isSafe(text) {
				return nil
			}
			return convert(text)
		}
	}
	isExact := isExactNumber(from)
	switch {
	case isExact && arrow.IsInteger(to.ID()):
		return withoutZeroFraction
	case isExact && arrow.IsFloating(to.ID()):
		return onlyIf(func(text []byte) bool { return fitsFloat(text, to.(arrow.FixedWidthDataType).BitWidth()) }, unchanged)
	case isExact && arrowtext.IsNumber(to), from.ID() == arrow.FLOAT64 && to.ID() == arrow.FLOAT32, isZoned(from) && isZoned(to):
		return unchanged
	case isExact && rowcodec.IsText(to):
		return onlyIf(printedNumber.Match, unchanged)
	case from.ID() == arrow.FLOAT64 && arrowtext.IsNumber(to):
		const exactDigits = 15
		return onlyIf(func(text []byte) bool { return len(text) <= exactDigits && printedNumber.Match(text) }, withoutZeroFraction)
	case from.ID() == arrow.BOOL && rowcodec.IsText(to):
		return onlyIf(func(text []byte) bool { return string(text) == "true" || string(text) == "false" }, unchanged)
	case isDayOrInstant(from) && !isZoned(from) && isDayOrInstant(to):
		return onlyIf(localTime.Match, unchanged)
	case rowcodec.IsText(from) && rowcodec.IsText(to), isListOf(from, isExactNumber) && isListOf(to, arrowtext.IsNumber):
		return unchanged
	}
	return declined
}

// fitsFloat reports false for a whole number that would be rounded, and for a zero that would get a sign.
func fitsFloat(number []byte, bits int) bool {
	if len(bytes.Trim(number, "-0.")) == 0 {
		return !bytes.HasPrefix(number, []byte("-"))
	}
	if bytes.ContainsAny(number, ".eE") {
		return true
	}
	f, err := strconv.ParseFloat(string(number), bits)
	return err == nil && strconv.FormatFloat(f, 'f', 0, 64) == string(number)
}

func withoutZeroFraction(text []byte) []byte {
	whole, fraction, _ := bytes.Cut(text, []byte("."))
	if len(bytes.TrimRight(fraction, "0")) == 0 {
		return whole
	}
	return text
}

func isDayOrInstant(t arrow.DataType) bool {
	return t.ID() == arrow.DATE32 || t.ID() == arrow.TIMESTAMP
}

func isZoned(t arrow.DataType) bool {
	timestamp, ok := t.(*arrow.TimestampType)
	return ok && timestamp.TimeZone != ""
}

func isExactNumber(t arrow.DataType) bool {
	return arrow.IsInteger(t.ID()) || t.ID() == arrow.DECIMAL128
}

func isListOf(t arrow.DataType, isElement func(arrow.DataType) bool) bool {
	list, ok := t.(arrow.ListLikeType)
	return ok && isElement(list.Elem())
}
