package filter

import (
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/apache/arrow-go/v18/arrow"
)

// The most digits of a number that DuckDB compares exactly with a column of each kind.
const (
	decimalDigits  = 38
	fractionDigits = 18 // beside the 20 of an integer
	float64Digits  = 15
	float32Digits  = 7
)

var microsecond = timeUnits[arrow.Microsecond]

// MayDifferInDuckDB reports whether DuckDB may select other rows than a filter that compiles with the schema. It is false only if
// each test has one of these forms:
//
//   - a boolean by itself, or IS NULL;
//   - a comparison of two columns of one type, or of two whole numbers, as in 1 = 0;
//   - a comparison, IN, BETWEEN or LIKE of a column with constants of one kind, which [column.isSafeWith] lists;
//   - list_contains of a list of text or integers, and a constant of that kind;
//   - ILIKE with a pattern in ASCII and no ESCAPE.
//
// Null, and a parameter without a value, may stand for any constant.
func (e *Expr) MayDifferInDuckDB(schema *arrow.Schema) bool { return !e.root.isSafe(schema) }

// MayRoundConstants reports whether the filter has a column of 32-bit floats, and a number that none of those equals. The filter and
// DuckDB round such a number when they compare the two, whereas PostgreSQL widens the column.
func (e *Expr) MayRoundConstants(schema *arrow.Schema) bool {
	hasColumn, hasNumber := false, false
	e.root.rewrite(func(o operand) operand {
		switch o.kind {
		case columnOperand:
			c, err := resolve(o, schema)
			hasColumn = hasColumn || (err == nil && c.dataType.ID() == arrow.FLOAT32)
		case numberOperand:
			number, err := strconv.ParseFloat(o.text, 64)
			hasNumber = hasNumber || err != nil || float64(float32(number)) != number
		default:
		}
		return o
	})
	return hasColumn && hasNumber
}

// Qualifies reports whether a column of the filter has several parts, of which the first is a name in any case.
func (e *Expr) Qualifies(name string) bool {
	return e.root.has(func(o operand) bool { return len(o.path) > 1 && strings.EqualFold(o.path[0], name) })
}

func (n node) isSafe(schema *arrow.Schema) bool {
	if len(n.operands) == 0 || n.op == opIsNull || n.op == opBare {
		return every(n.terms, func(term node) bool { return term.isSafe(schema) })
	}
	if n.op == opILike && (len(n.operands) > 2 || !every([]rune(n.operands[1].text), isASCII)) {
		return false
	}
	if n.op == opContains {
		return isSafeContains(n.operands[0], n.operands[1], schema)
	}
	var columns []column
	var constants []operand
	for _, o := range n.operands {
		switch o.kind {
		case columnOperand:
			c, err := resolve(o, schema)
			if isPattern := n.op == opLike || n.op == opILike; err != nil || (isPattern && c.extension == "arrow.uuid") {
				return false
			}
			columns = append(columns, c)
		case nullOperand, parameterOperand:
		default:
			constants = append(constants, o)
		}
	}
	switch len(columns) {
	case 0:
		return every(constants, func(o operand) bool { return o.kind == numberOperand && isWhole(o.text) })
	case 1: // DuckDB gives all operands of IN and BETWEEN one type
		return every(constants, func(o operand) bool { return o.hasTypeOf(constants[0]) && columns[0].isSafeWith(o) })
	}
	return len(constants) == 0 && every(columns, columns[0].hasTypeOf)
}

func isSafeContains(tested, value operand, schema *arrow.Schema) bool {
	p, isList := splitAtList(tested, schema)
	if !isList || len(p.item.path) > 1 {
		return false
	}
	item, err := resolve(p.item, p.items)
	switch {
	case err != nil || item.extension != "":
		return false
	case value.kind == nullOperand, value.kind == parameterOperand:
		return true
	case arrow.IsInteger(item.dataType.ID()):
		return value.kind == numberOperand && isWhole(value.text)
	}
	return !isBinary(item.dataType) && value.kind == stringOperand
}

// isSafeWith lists the constants that have the same value in DuckDB, beside a column of each type.
func (c column) isSafeWith(o operand) bool {
	value, ok := constantOf(o, c.class, time.Unix(0, 0))
	id := c.dataType.ID()
	switch {
	case !ok:
		return false
	case c.extension == "arrow.uuid":
		_, isUUID := parseUUID(o.text)
		return (o.kind == stringOperand && isUUID) || (o.kind == bytesOperand && len(o.text) == 16)
	case id == arrow.STRING || id == arrow.LARGE_STRING:
		return o.kind == stringOperand
	case c.class == texts:
		return o.kind == bytesOperand
	case c.extension != "" || value.number == nil:
		return false
	case id == arrow.BOOL:
		return true
	case arrow.IsInteger(id) && o.kind == numberOperand && o.isPlainNumber(fractionDigits):
		return true
	case arrow.IsInteger(id) || arrow.IsDecimal(id):
		return o.isPlainNumber(decimalDigits) && isMultiple(value, c.unit)
	case id == arrow.FLOAT64:
		return o.isPlainNumber(float64Digits) || arrow.TypeEqual(o.parameter, c.dataType)
	case id == arrow.FLOAT32:
		return o.isPlainNumber(float32Digits) || arrow.TypeEqual(o.parameter, c.dataType)
	case id == arrow.TIMESTAMP || id == arrow.DATE32:
		return c.isSafeWithInstant(o, value)
	case c.class == timesOfDay:
		return c.keepsDecimalsOf(o)
	}
	return id == arrow.DURATION && isMultiple(value, microsecond) && (o.parameter != nil || isOneAmount(o.text))
}

// isSafeWithInstant takes now(), a parameter, and a time of which DuckDB drops nothing.
func (c column) isSafeWithInstant(o operand, value constant) bool {
	if !every(o.shifts, func(s shift) bool { return isOneAmount(s.interval) }) {
		return false
	}
	if zoneOf(c.dataType) != "" && lacksOffset(o) { // a filter refuses it, which shows only now for the value of a parameter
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
	case offset != 0 && !keepsOffset, !c.keepsDecimalsOf(o):
		return false
	case o.kind == dateOperand:
		return isMultiple(constant{number: seconds(written)}, day)
	}
	return o.kind != stringOperand || isMultiple(value, c.unit)
}

// keepsDecimalsOf takes a time. DuckDB has microseconds, unless a constant takes the type of a column in nanoseconds.
func (c column) keepsDecimalsOf(o operand) bool {
	_, fraction, _ := strings.Cut(strings.ReplaceAll(o.text, ",", "."), ".")
	decimals := len(fraction) - len(strings.TrimLeft(fraction, "0123456789"))
	takesType := o.kind == stringOperand || o.parameter != nil
	return decimals <= 6 || (decimals <= 9 && takesType && c.unit == timeUnits[arrow.Nanosecond])
}

func (c column) hasTypeOf(other column) bool {
	return c.extension == other.extension && arrow.TypeEqual(c.dataType, other.dataType) && c.dataType.ID() != arrow.DATE64
}

func (o operand) hasTypeOf(other operand) bool {
	return o.kind == other.kind && o.zoned == other.zoned && o.isFloat() == other.isFloat()
}

func (o operand) isFloat() bool { return o.parameter != nil && arrow.IsFloating(o.parameter.ID()) }

// isPlainNumber reports whether a number is no float, and has no exponent and at most so many digits.
func (o operand) isPlainNumber(digits int) bool {
	return !o.isFloat() && !strings.ContainsAny(o.text, "eE") && len(strings.TrimLeft(o.text, "+-"))-strings.Count(o.text, ".") <= digits
}

// isOneAmount reports whether an interval is a whole number of one unit.
func isOneAmount(interval string) bool {
	words := strings.Fields(interval)
	return len(words) == 2 && isWhole(words[0])
}

func isWhole(number string) bool {
	_, err := strconv.ParseInt(number, 10, 64)
	return err == nil
}

func isMultiple(value constant, unit *big.Rat) bool {
	return new(big.Rat).Quo(value.number, unit).IsInt()
}

func isASCII(r rune) bool { return r <= unicode.MaxASCII }

func every[T any](items []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(items, func(item T) bool { return !holds(item) })
}
