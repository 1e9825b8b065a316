package arrowtext

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

// Kind is what the source of a value says about its type.
type Kind uint8

// The kinds of a Value.
const (
	Null    Kind = iota // no value
	Untyped             // a CSV field or an argument
	String              // the content of a JSON string
	JSON                // a valid JSON number, boolean, array or object
	Omitted             // no value, and none is needed: null, or a placeholder in a column that takes no null
)

// Value is one cell of a text file. The zero Value is null.
type Value struct {
	Text string
	Kind Kind
}

// ParseJSON checks the syntax, encoding and depth of a JSON text and returns its value.
func ParseJSON(text string) (Value, error) {
	checker := jsonscan.Checker{MaxDepth: MaxDepth}
	switch err := checker.CheckWhole(text); {
	case errors.Is(err, jsonscan.ErrTooDeep):
		return Value{}, ErrTooDeep
	case err != nil || !utf8.ValidString(text):
		return Value{}, jsonscan.ErrInvalid
	}
	return JSONValue(strings.TrimSpace(text)), nil
}

// ErrTooDeep refuses JSON with more than [MaxDepth] levels.
var ErrTooDeep = fmt.Errorf("JSON nests more than %d deep", MaxDepth)

// JSONValue returns the value of valid JSON without space around it.
func JSONValue(text string) Value {
	switch text[0] {
	case 'n':
		return Value{}
	case '"':
		return Value{jsonscan.Unquote(text), String}
	}
	return Value{text, JSON}
}

// IsObject reports whether v is a JSON object.
func (v Value) IsObject() bool { return v.Kind == JSON && v.Text[0] == '{' }

func (v Value) isArray() bool { return v.Kind == JSON && v.Text[0] == '[' }

// Members iterates over the members of an object, or over the elements of an array with empty keys.
func (v Value) Members(yield func(string, Value) bool) {
	for key, value := range jsonscan.Members(v.Text) {
		if key != "" {
			key = jsonscan.Unquote(key)
		}
		if !yield(key, JSONValue(value)) {
			return
		}
	}
}

// DateOrder says how to read 03/04/2026.
type DateOrder uint8

// The orders of day and month. The zero DateOrder is unknown.
const (
	DayFirst DateOrder = iota + 1
	MonthFirst
)

// Style is how a column spells numbers and dates. Where a field is zero, values that can be read in two ways are refused.
type Style struct {
	Decimal   byte // '.' or ','
	DateOrder DateOrder
	// FirstYear is the first of the hundred years that two digits stand for. Zero is [DefaultFirstYear].
	FirstYear int
	// Epoch is the unit of a number in a timestamp or date column, counted from 1970 in UTC. If zero, numbers are refused.
	Epoch time.Duration
	// IgnoreExtra leaves out the keys of an object that its struct lacks, instead of refusing them.
	IgnoreExtra bool
	// KeepStrings infers string instead of null for JSON strings such as "" and "NA", which a null column would not keep.
	KeepStrings bool
	// Lossless refuses a value that would lose something or need a guess: a word for null, leading zeros, digits that a float lacks, a year
	// of two digits, an unclear order of day and month, an offset that the type drops, and a time that a change of clocks skips or repeats.
	Lossless bool
}

// Errors for values that an incomplete Style leaves open.
var (
	ErrAmbiguousDate   = errors.New("can be day/month or month/day; set --date-order dmy or mdy")
	ErrAmbiguousNumber = errors.New("can have decimals or a thousands separator; set --decimal point or comma")
)

func (s Style) number(text string) (number, error) {
	if s.Decimal != 0 {
		n, ok := scanNumber(text, s.Decimal)
		if !ok || (s.Lossless && n.codeLike) {
			return n, errSyntax
		}
		if s.Lossless && strings.Contains(text, ",") {
			return Style{}.number(text)
		}
		return n, nil
	}
	point, isPoint := scanNumber(text, '.')
	comma, isComma := scanNumber(text, ',')
	switch {
	case isPoint && isComma && point != comma:
		return point, ErrAmbiguousNumber
	case isPoint:
		return point, nil
	case isComma:
		return comma, nil
	}
	return point, errSyntax
}

func (s Style) moment(text string) (moment, error) {
	m, ok := scanMoment(text)
	if m.shortYear && s.FirstYear != 0 {
		m.year = yearFrom(s.FirstYear, m.year)
	}
	switch {
	case ok && s.Lossless && !strings.Contains(text, fmt.Sprintf("%04d", m.year)):
		return m, errSyntax
	case !ok || !m.unordered || m.day == m.month || s.DateOrder == MonthFirst:
	case s.DateOrder == DayFirst || (m.dotted && !s.Lossless) || !m.valid():
		m = m.swapped()
	case m.swapped().valid():
		return m, ErrAmbiguousDate
	}
	if !ok || !m.valid() {
		return m, errSyntax
	}
	return m, nil
}
