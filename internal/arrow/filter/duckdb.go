package filter

import (
	"math"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
)

const (
	// duckDBDigits is the most that a decimal of DuckDB has. A longer number is a double there.
	duckDBDigits = 38
	// doubleDigits is the most decimal digits that every double keeps.
	doubleDigits = 15
)

// MayDifferInDuckDB reports whether DuckDB may select other rows than a filter that compiles with the schema. It is false only for
// conditions that are known to select the same rows, or that DuckDB refuses. A parameter without a value counts as the same.
func (e *Expr) MayDifferInDuckDB(schema *arrow.Schema) bool { return !e.root.isSameInDuckDB(schema) }

// Qualifies reports whether a column of the filter has several parts, of which the first is a name in any case.
func (e *Expr) Qualifies(name string) bool {
	found := false
	e.root.rewrite(func(o operand) operand {
		found = found || (len(o.path) > 1 && strings.EqualFold(o.path[0], name))
		return o
	})
	return found
}

func (n node) isSameInDuckDB(schema *arrow.Schema) bool {
	if slices.ContainsFunc(n.terms, func(term node) bool { return !term.isSameInDuckDB(schema) }) {
		return false
	}
	if n.op == opILike && !foldsAlike(n.operands[1:]) {
		return false
	}
	if len(n.operands) == 0 || n.op == opIsNull || n.op == opBare {
		return true
	}
	var columns []column
	var constants []operand
	for _, o := range n.operands {
		switch o.kind {
		case columnOperand:
			c, err := resolve(o, schema)
			if err != nil {
				return false
			}
			columns = append(columns, c)
		case nullOperand, parameterOperand:
		default:
			constants = append(constants, o)
		}
	}
	// DuckDB gives all operands of IN and BETWEEN one type.
	if slices.ContainsFunc(constants, func(o operand) bool { return !o.hasTypeOf(constants[0]) }) {
		return false
	}
	if len(columns) == 0 {
		return !slices.ContainsFunc(constants, func(o operand) bool { return o.kind != boolOperand && !o.isPlainNumber(18) })
	}
	if slices.ContainsFunc(columns[1:], func(c column) bool { return !columns[0].comparesExactlyWith(c) }) {
		return false
	}
	return !slices.ContainsFunc(constants, func(o operand) bool { return !columns[0].readsExactly(o) })
}

// foldsAlike takes the pattern of ILIKE and its escape character, if any. Beyond ASCII, DuckDB pairs other letters.
func foldsAlike(pattern []operand) bool {
	isASCII := !strings.ContainsFunc(pattern[0].text, func(r rune) bool { return r > unicode.MaxASCII })
	return isASCII && (len(pattern) == 1 || !strings.ContainsFunc(pattern[1].text, unicode.IsLetter))
}

func (o operand) hasTypeOf(other operand) bool {
	return o.kind == other.kind && o.zoned == other.zoned && o.isDouble() == other.isDouble()
}

// isDouble reports whether DuckDB takes a number for a floating-point one.
func (o operand) isDouble() bool {
	if o.parameter != nil {
		return arrow.IsFloating(o.parameter.ID())
	}
	return o.kind == numberOperand && !o.isPlainNumber(duckDBDigits)
}

// isPlainNumber reports whether the operand is a number without an exponent, and with at most so many digits.
func (o operand) isPlainNumber(digits int) bool {
	return o.kind == numberOperand && !strings.ContainsAny(o.text, "eE") &&
		len(strings.TrimLeft(o.text, "+-"))-strings.Count(o.text, ".") <= digits
}

func (c column) comparesExactlyWith(other column) bool {
	if c.extension != other.extension {
		return false
	}
	if arrow.IsInteger(c.dataType.ID()) && arrow.IsInteger(other.dataType.ID()) {
		return true
	}
	return arrow.TypeEqual(c.dataType, other.dataType) && c.dataType.ID() != arrow.DATE64
}

// readsExactly reports whether DuckDB compares the column with the value that a constant has here.
func (c column) readsExactly(o operand) bool {
	if c.dataType.ID() == arrow.NULL {
		return true
	}
	if c.class == texts {
		return c.readsTextExactly(o)
	}
	value, ok := constantOf(o, c.class, time.Unix(0, 0))
	if !ok || c.extension != "" {
		return false
	}
	switch c.class {
	case numbers:
		return c.readsNumberExactly(o, value)
	case instants:
		return c.readsInstantExactly(o, value)
	case timesOfDay:
		return hasAtMostNanoseconds(o.text) && (isMultiple(value, microsecond) || c.keepsNanosecondsOf(o))
	case durations:
		return isMultiple(value, microsecond) && (o.parameter != nil || isWholeInterval(o.text))
	}
	return c.class == booleans
}

func (c column) readsTextExactly(o operand) bool {
	_, isUUID := parseUUID(o.text)
	switch {
	case c.extension == "arrow.uuid":
		return (isUUID && o.kind == stringOperand) || (len(o.text) == 16 && o.kind == bytesOperand)
	case c.dataType.ID() == arrow.STRING || c.dataType.ID() == arrow.LARGE_STRING:
		return o.kind == stringOperand
	}
	// In text that it takes for bytes, DuckDB reads escapes such as \xFF, and no UUID.
	isDecoded := strings.Contains(o.text, `\`) || (isUUID && c.dataType.ID() == arrow.FIXED_SIZE_BINARY)
	return o.kind == bytesOperand || !isDecoded
}

func (c column) readsNumberExactly(o operand, value constant) bool {
	isText := o.kind == stringOperand && !o.isDouble()
	switch c.dataType.ID() {
	case arrow.FLOAT16: // which DuckDB gets as float32
		return false
	case arrow.FLOAT32, arrow.FLOAT64:
		return c.readsFloatExactly(o, value, isText)
	}
	if value.number == nil {
		return false
	}
	if o.isDouble() {
		return c.isExactAsDouble(o, value)
	}
	if isText { // which DuckDB rounds to the column's type
		return isMultiple(value, c.unit)
	}
	whole := 20
	if decimal, ok := c.dataType.(arrow.DecimalType); ok {
		whole = int(decimal.GetPrecision() - decimal.GetScale())
	}
	_, fraction, _ := strings.Cut(o.text, ".")
	return whole+len(fraction) <= duckDBDigits || isMultiple(value, c.unit)
}

// isExactAsDouble reports whether the column's whole or decimal numbers keep their order to a constant when DuckDB makes doubles of both.
// Numbers of up to 15 digits stay distinct.
func (c column) isExactAsDouble(o operand, value constant) bool {
	mantissa, _, _ := strings.Cut(strings.ToLower(o.text), "e")
	if !(operand{kind: numberOperand, text: mantissa}).isPlainNumber(doubleDigits) || (o.parameter != nil && o.parameter.ID() != arrow.FLOAT64) {
		return false
	}
	if decimal, ok := c.dataType.(arrow.DecimalType); ok && (decimal.GetPrecision() > doubleDigits || decimal.GetScale() > doubleDigits) {
		return false
	}
	wide, _ := value.number.Float64()
	return math.Abs(wide) < 1<<53 && (wide != 0 || value.number.Sign() == 0)
}

func (c column) readsFloatExactly(o operand, value constant, isText bool) bool {
	if value.number == nil {
		return true
	}
	wide, _ := value.number.Float64()
	narrow, _ := value.number.Float32()
	isSingle := c.dataType.ID() == arrow.FLOAT32
	switch {
	case math.IsInf(wide, 0) || (isSingle && math.IsInf(float64(narrow), 0)):
		return false
	case isText:
		return true
	case o.isDouble():
		return !isSingle || float64(narrow) == wide
	case isSingle: // DuckDB divides the digits by a power of ten, which rounds once only if both are exact
		return o.isPlainNumber(7)
	}
	return o.isPlainNumber(doubleDigits)
}

var microsecond = timeUnits[arrow.Microsecond]

func (c column) readsInstantExactly(o operand, value constant) bool {
	if c.dataType.ID() == arrow.DATE64 || slices.ContainsFunc(o.shifts, func(s shift) bool { return !isWholeInterval(s.interval) }) {
		return false
	}
	if o.kind == nowOperand || o.parameter != nil {
		return true
	}
	written, _ := parseTimeWithOffset(strings.TrimSpace(o.text))
	_, offset := written.Zone()
	timestamp, _ := c.dataType.(*arrow.TimestampType)
	keepsOffset := o.zoned || (o.kind == stringOperand && timestamp != nil && timestamp.TimeZone != "")
	switch {
	case offset != 0 && !keepsOffset, !hasAtMostNanoseconds(o.text):
		return false
	case o.kind == dateOperand:
		return isMultiple(constant{number: seconds(written)}, day)
	case o.kind == stringOperand && !keepsOffset:
		return isMultiple(value, c.unit)
	}
	return isMultiple(value, microsecond) || c.keepsNanosecondsOf(o)
}

// keepsNanosecondsOf reports whether DuckDB gives a constant a type in nanoseconds, as the column has.
func (c column) keepsNanosecondsOf(o operand) bool {
	return c.unit == timeUnits[arrow.Nanosecond] && (o.kind == stringOperand || o.parameter != nil)
}

func isMultiple(value constant, unit *big.Rat) bool {
	return new(big.Rat).Quo(value.number, unit).IsInt()
}

var (
	longFraction  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[.,]\d{10}`) })
	wholeInterval = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)^\s*-?\d+\s+[a-z]+(\s+\d+\s+[a-z]+)*\s*$`) })
)

func hasAtMostNanoseconds(text string) bool { return !longFraction().MatchString(text) }

// isWholeInterval reports whether all amounts are whole numbers of one sign.
func isWholeInterval(text string) bool {
	return wholeInterval().MatchString(text) && (!strings.Contains(text, "-") || len(strings.Fields(text)) == 2)
}
