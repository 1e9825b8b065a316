package arrowtext

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/tidwall/gjson"
	half "github.com/x448/float16"
)

// ExactRules say how [NewExactParser] reads JSON.
type ExactRules struct {
	// Epoch is as in [Style].
	Epoch time.Duration
	// Inferred refuses the times that need a guess, since nobody has chosen the type for them: a number, a date as a timestamp, and
	// a timestamp that has an offset while its type has no zone, or the reverse.
	Inferred bool
}

// NewExactParser returns a parser of JSON values that are not null. Programs write those, so none of the spellings of spreadsheets
// apply: a value is stored exactly or refused, and never becomes null.
func NewExactParser(t arrow.FixedWidthDataType, rules ExactRules) FixedParser {
	parse := NewFixedParser(t, Style{Decimal: '.', Epoch: rules.Epoch})
	timestamp, _ := t.(*arrow.TimestampType)
	return func(dst []byte, v Value) ([]byte, bool, error) {
		if timestamp != nil {
			if value, ok := isoTimestamp(v.Text, timestamp); ok { // the usual form, and faster than the search for others
				return binary.LittleEndian.AppendUint64(dst, uint64(value)), false, nil
			}
		}
		if why := rules.checkSpelling(t, v); why != nil {
			return dst, false, fmt.Errorf("%s %w", Quote(v.Text), why)
		}
		out, null, err := parse(dst, v)
		switch {
		case err != nil:
			return dst, false, err
		case null:
			return dst, false, fmt.Errorf("%s %w %s", Quote(v.Text), errSyntax, FormatType(t))
		case arrow.IsFloating(t.ID()) && !keepsDigits(v.Text, out[len(dst):]):
			return dst, false, fmt.Errorf("%s %w %s", Quote(v.Text), errPrecision, FormatType(t))
		}
		return out, false, nil
	}
}

// checkSpelling returns the end of a sentence about a value that a type's parser would read by guessing, or nil.
func (r ExactRules) checkSpelling(t arrow.DataType, v Value) error {
	var accepted bool
	switch id := t.ID(); {
	case v.Text != strings.TrimSpace(v.Text), r.Inferred && needsGuess(v, t):
	case id == arrow.BOOL:
		accepted = v.Text == "true" || v.Text == "false" || (v.Kind == JSON && (v.Text == "0" || v.Text == "1"))
	case arrow.IsFloating(id) && (v.Text == "NaN" || v.Text == "Infinity" || v.Text == "-Infinity"):
		accepted = true
	case IsNumber(t):
		accepted = isJSONNumber(v.Text)
	case id == arrow.TIMESTAMP || id == arrow.DATE32 || id == arrow.DATE64:
		return r.checkMoment(t, v)
	default:
		accepted = true
	}
	if accepted {
		return nil
	}
	return fmt.Errorf("%w %s", errSyntax, FormatType(t))
}

func (r ExactRules) checkMoment(t arrow.DataType, v Value) error {
	timestamp, isTimestamp := t.(*arrow.TimestampType)
	isNumber := isJSONNumber(v.Text)
	if isNumber && r.Epoch != 0 {
		return nil
	}
	m, ok := scanMoment(v.Text)
	switch {
	case isNumber && (isTimestamp || !ok): // 20260131 is a date
		return fmt.Errorf("%w %s; for a Unix time, give its unit with --epoch", errSyntax, FormatType(t))
	case !ok || m.shortYear:
		return fmt.Errorf("%w %s", errSyntax, FormatType(t))
	case m.dotted && m.unordered && m.day != m.month && m.valid() && m.swapped().valid():
		return fmt.Errorf("can be day.month or month.day as %s", FormatType(t))
	case isTimestamp && timestamp.TimeZone == "" && m.offset != 0:
		return fmt.Errorf("would lose its offset as %s", FormatType(t))
	}
	return nil
}

func isJSONNumber(s string) bool {
	return s != "" && (s[0] == '-' || isDigit(s[0])) && isDigit(s[len(s)-1]) && gjson.Valid(s)
}

// AsNumber returns the number that a string of JSON spells, such as "12.50", and any other value as it is.
func (v Value) AsNumber() Value {
	if v.Kind == String && isJSONNumber(v.Text) {
		v.Kind = JSON
	}
	return v
}

// needsGuess reports whether a value is one of those that [ExactRules.Inferred] refuses.
func needsGuess(v Value, t arrow.DataType) bool {
	if t.ID() == arrow.BOOL || IsNumber(t) {
		return false
	}
	if isJSONNumber(v.Text) {
		return true
	}
	if t.ID() == arrow.TIME64 {
		return false
	}
	m, ok := scanMoment(v.Text)
	if timestamp, isTimestamp := t.(*arrow.TimestampType); isTimestamp {
		return !ok || !m.hasClock || m.hasZone != (timestamp.TimeZone != "")
	}
	return !ok || m.hasClock
}

// keepsDigits reports whether a float, as Arrow stores it, gives back the number that it was read from.
func keepsDigits(text string, stored []byte) bool {
	n, finite := scanNumber(text, '.')
	switch {
	case !finite:
		return true
	case len(stored) == 2:
		return n.isPrintOf(float64(half.Frombits(binary.LittleEndian.Uint16(stored)).Float32()), 32)
	case len(stored) == 4:
		return n.isPrintOf(float64(math.Float32frombits(binary.LittleEndian.Uint32(stored))), 32)
	}
	return n.isPrintOf(math.Float64frombits(binary.LittleEndian.Uint64(stored)), 64)
}

// isPrintOf reports whether a program that prints the float that is nearest to n would write the digits of n.
func (n number) isPrintOf(f float64, bits int) bool {
	digits := strings.Trim(n.whole+n.fraction, "0")
	if digits == "" {
		return true
	}
	printed := func(precision, bits int) bool {
		mantissa, _, _ := strings.Cut(strconv.FormatFloat(math.Abs(f), 'e', precision, bits), "e")
		return strings.Replace(mantissa, ".", "", 1) == digits
	}
	if printed(-1, bits) || printed(-1, 64) {
		return true
	}
	if n.fraction == "" && !n.hasExponent {
		return strconv.FormatFloat(math.Abs(f), 'f', 0, 64) == n.whole
	}
	return (bits < 64 || n.hasExponent || len(n.fraction) > moneyDecimals) && printed(len(digits)-1, 64)
}

// isoTimestamp reads a timestamp in ISO 8601 that has an offset if and only if its type has a zone.
func isoTimestamp(s string, t *arrow.TimestampType) (int64, bool) {
	m, ok := scanISO(s)
	if !ok || !m.hasClock || m.hasZone != (t.TimeZone != "") {
		return 0, false
	}
	value, err := ticks(m.in(time.UTC), t.Unit)
	return value, err == nil
}

// HasOffset reports whether text is a timestamp in ISO 8601 with another offset than that of UTC.
func HasOffset(s string) bool {
	if strings.HasSuffix(s, "Z") {
		return false
	}
	m, ok := scanISO(s)
	return ok && m.offset != 0
}

// twoDigits returns the number at a position, or one that is negative also after it was multiplied by 100 and added to another.
func twoDigits(s string, at int) int {
	if !isDigit(s[at]) || !isDigit(s[at+1]) {
		return -10000
	}
	return int(s[at]-'0')*10 + int(s[at+1]-'0')
}

// scanISO reads 2026-01-31, which may be followed by T or a space and a time with seconds, and that by Z or an offset.
func scanISO(s string) (m moment, ok bool) {
	const dateLength = len("2026-01-31")
	if len(s) < dateLength || s[4] != '-' || s[7] != '-' {
		return m, false
	}
	m.year = twoDigits(s, 0)*100 + twoDigits(s, 2)
	m.month = twoDigits(s, 5)
	m.day = twoDigits(s, 8)
	if m.year < 1 || !m.valid() {
		return m, false
	}
	if len(s) == dateLength {
		return m, true
	}
	if s[dateLength] != 'T' && s[dateLength] != ' ' {
		return m, false
	}
	m.clock, s, m.hasClock = cutISOClock(s[dateLength+1:])
	switch {
	case !m.hasClock || s == "":
		return m, m.hasClock
	case s == "Z":
		m.hasZone = true
	case s[0] == '+' || s[0] == '-':
		m.offset, m.hasZone = scanZone(s)
	}
	return m, m.hasZone
}

// cutISOClock reads HH:MM:SS with a fraction of up to nine digits.
func cutISOClock(s string) (clock time.Duration, rest string, ok bool) {
	const length, maxFraction = len("08:00:00"), 9
	if len(s) < length || s[2] != ':' || s[5] != ':' {
		return 0, s, false
	}
	hour := twoDigits(s, 0)
	minute := twoDigits(s, 3)
	second := twoDigits(s, 6)
	if uint(hour) > 23 || uint(minute) > 59 || uint(second) > 59 {
		return 0, s, false
	}
	clock = time.Duration(hour*3600+minute*60+second) * time.Second
	rest, hasFraction := strings.CutPrefix(s[length:], ".")
	if !hasFraction {
		return clock, rest, true
	}
	fraction, rest := cutDigits(rest)
	unit := time.Second
	for i := range len(fraction) {
		unit /= 10
		clock += time.Duration(fraction[i]-'0') * unit
	}
	return clock, rest, fraction != "" && len(fraction) <= maxFraction
}

// classifyString is the part of [Profile.Add] for the strings of an exact profile.
func (p *Profile) classifyString(s string, line int64) class {
	if m, ok := scanISO(s); ok {
		if p.classes == classMoment && p.times.clock != m.hasClock { // a date is not midnight
			return classText
		}
		p.addMoment(m, s, line)
		return classMoment
	}
	if clock, rest, ok := cutISOClock(s); ok && rest == "" {
		p.times.nanos = p.times.nanos || clock%time.Microsecond != 0
		return classClock
	}
	return classText
}

// Wider returns the type that an inferred one becomes for the values of an exact profile, of which some do not fit it. With
// mayNarrow, that may be a type that lacks some values of the old one: float64 for int64, or a finer unit.
func (p *Profile) Wider(have arrow.DataType, mayNarrow bool) arrow.DataType {
	const int64Digits, decimalDigits = 19, 38
	want := p.Type(Style{Decimal: '.'})
	numbers := p.point
	whole, scale := int64Digits, 0
	switch have := have.(type) {
	case *arrow.TimestampType:
		finer := &arrow.TimestampType{Unit: arrow.Nanosecond, TimeZone: have.TimeZone}
		if mayNarrow && have.Unit != arrow.Nanosecond && arrow.TypeEqual(want, finer) {
			return finer
		}
		return arrow.BinaryTypes.String
	case *arrow.Time64Type:
		if want.ID() == arrow.TIME64 {
			return arrow.FixedWidthTypes.Time64ns
		}
		return arrow.BinaryTypes.String
	case *arrow.Int64Type:
		if mayNarrow && want.ID() == arrow.FLOAT64 {
			return want
		}
	case *arrow.Decimal128Type:
		whole, scale = int(have.Precision-have.Scale), int(have.Scale)
	default:
		return arrow.BinaryTypes.String
	}
	scale = max(scale, numbers.fraction)
	needed := max(numbers.whole, floatDigits)
	if !mayNarrow {
		needed = max(needed, whole)
	}
	if !IsNumber(want) || numbers.exponent || needed+scale > decimalDigits {
		return arrow.BinaryTypes.String
	}
	return decimalOf(decimalDigits, scale)
}
