package arrowtext

import (
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// class is a set of the broad types seen in a column.
type class uint8

const (
	classText class = 1 << iota
	classBool
	classNumber
	classMoment
	classClock
	classList
	classObject
)

const (
	maxStructFields  = 1000 // an object with more distinct keys is a map in disguise and stays JSON text
	maxInferredDepth = 12   // deeper values stay JSON text
)

// Example is a value and where it was seen. The zero Example is none.
type Example struct {
	Text string
	Line int64
}

func (e *Example) note(text string, line int64) {
	if e.Text == "" {
		*e = Example{strings.Clone(text), line}
	}
}

// Profile collects what the values of one column have in common, in constant memory. The zero Profile is ready to use.
type Profile struct {
	// FirstText is the first value that made text of a column that had another type until then.
	FirstText Example
	// AmbiguousNumber and AmbiguousDate are the first values that depend on the Style.
	AmbiguousNumber, AmbiguousDate Example
	// DottedDate is the first date such as 03.04.2026, which is day first unless the Style says otherwise.
	DottedDate Example
	// Declared says that the column's type is known, so that only its Style is wanted.
	Declared bool
	// Exact says that the values are JSON for [NewExactParser]: a string is text unless it is a time in ISO 8601, and no number
	// is rounded.
	Exact bool

	classes      class
	depth        int
	hasValues    bool
	hasStrings   bool // of JSON
	nonFinite    bool
	signed       bool // a non-finite value has a sign
	wordLike     bool // one could be a word: INF, Infinity, NAN
	point, comma numberProfile
	times        timeProfile
	element      *Profile
	keys         []string
	members      map[string]*Profile
}

// numberProfile describes a column as read with one decimal mark.
type numberProfile struct {
	failed, proven               bool // a value cannot be read this way; a fraction can only be read this way
	fractional, exponent         bool
	negative, overInt, overUint  bool
	whole, fraction, significant int     // most digits
	rounded                      Example // the first value that a float64 changes
}

type timeProfile struct {
	dayFirst, monthFirst bool // a value can only be read this way
	clock, zoned, naive  bool
	nanos, distant       bool // needs nanoseconds; is outside their range

	shortYear     int     // the latest year that was written with two digits
	shortYearSeen Example // the first value with that year
}

// Add takes a value from the given line into account.
func (p *Profile) Add(v Value, line int64) {
	if v.Kind == Null || (p.classes&classText != 0 && !p.Declared) {
		return
	}
	p.hasValues = p.hasValues || v.Text != ""
	p.hasStrings = p.hasStrings || v.Kind == String
	before := p.classes
	p.classes |= p.classify(v, line)
	if before != 0 && p.classes != before {
		p.classes |= classText
		p.FirstText.note(v.Text, line)
	}
}

// HasValues reports whether any value was neither null nor empty.
func (p *Profile) HasValues() bool { return p.hasValues }

func (p *Profile) classify(v Value, line int64) class {
	if p.Exact && v.Kind == String {
		return p.classifyString(v.Text, line)
	}
	s := strings.TrimSpace(v.Text)
	if n, ok := smallInt(s); ok && v.Kind != String {
		if n < 0 {
			p.point.negative, p.comma.negative = true, true
		}
		return classNumber
	}
	if _, ok := nonFinite(s); ok {
		signed, nan := s[0] == '-' || s[0] == '+', s == "NaN" || s == "nan"
		p.nonFinite, p.signed, p.wordLike = true, p.signed || signed, p.wordLike || (!signed && !nan)
		return 0
	}
	switch {
	case isMissing(s):
		return 0
	case v.IsObject() || v.isArray():
		return p.addNested(v, line)
	case v.Kind == String:
	case strings.EqualFold(s, "true") || strings.EqualFold(s, "false"):
		return classBool
	case p.addNumber(s, v.Kind, line):
		return classNumber
	}
	if m, ok := scanMoment(s); ok && (!m.codeLike || p.Declared) && (!m.unordered || p.depth == 0) {
		p.addMoment(m, s, line)
		return classMoment
	}
	// Without seconds, 3:45 may as well be a duration or a score.
	if clock, rest, ok := cutClock(s); ok && rest == "" && strings.Count(s, ":") == 2 {
		p.times.nanos = p.times.nanos || clock%time.Microsecond != 0
		return classClock
	}
	return classText
}

func (p *Profile) addNumber(s string, kind Kind, line int64) bool {
	point, isPoint := scanNumber(s, '.')
	comma, isComma := point, isPoint
	if kind != JSON {
		comma, isComma = scanNumber(s, ',')
		if !p.Declared {
			isPoint, isComma = isPoint && !point.codeLike, isComma && !comma.codeLike
		}
	}
	if !isPoint && !isComma {
		return false
	}
	if isPoint && isComma && point != comma {
		p.AmbiguousNumber.note(s, line)
	}
	p.point.add(point, isPoint, isComma)
	p.comma.add(comma, isComma, isPoint)
	if isPoint && p.point.rounded.Text == "" && !p.survivesFloat(point) {
		p.point.rounded.note(s, line)
	}
	if isComma && p.comma.rounded.Text == "" && !comma.survivesFloat() {
		p.comma.rounded.note(s, line)
	}
	return !p.point.failed || !p.comma.failed
}

func (p *Profile) survivesFloat(n number) bool {
	if !p.Exact {
		return n.survivesFloat()
	}
	f, err := n.float(64)
	return err == nil && n.isPrintOf(f, 64)
}

func (p *numberProfile) add(n number, ok, otherOK bool) {
	if ok && n.exponent > 0 {
		_, err := n.float(64)
		ok = err == nil
	}
	if !ok {
		p.failed = true
		return
	}
	p.proven = p.proven || (n.hasMark && !otherOK)
	p.fractional = p.fractional || n.hasMark || n.hasExponent
	p.exponent = p.exponent || n.hasExponent
	p.negative = p.negative || n.negative
	fraction := strings.TrimRight(n.fraction, "0")
	significant := len(n.whole) + len(fraction)
	if n.whole == "0" || n.whole == "" {
		significant = len(strings.TrimLeft(fraction, "0"))
	}
	p.whole, p.fraction, p.significant = max(p.whole, len(n.whole)), max(p.fraction, len(fraction)), max(p.significant, significant)
	if len(n.whole) > 18 {
		u, err := strconv.ParseUint(n.whole, 10, 64)
		p.overUint = p.overUint || err != nil
		p.overInt = p.overInt || u > 1<<63 || (u == 1<<63 && !n.negative)
	}
}

func (p *Profile) addMoment(m moment, s string, line int64) {
	t := &p.times
	switch {
	case !m.unordered || m.day == m.month:
	case !m.valid():
		t.dayFirst = true
	case !m.swapped().valid():
		t.monthFirst = true
	case !m.dotted:
		p.AmbiguousDate.note(s, line)
	default:
		p.DottedDate.note(s, line)
	}
	if (t.dayFirst && t.monthFirst) || (m.hasZone && t.naive) || (!m.hasZone && t.zoned) {
		p.classes |= classText
		p.FirstText.note(s, line)
	}
	if m.shortYear && m.year > t.shortYear {
		t.shortYear, t.shortYearSeen = m.year, Example{strings.Clone(s), line}
	}
	t.clock, t.zoned, t.naive = t.clock || m.hasClock, t.zoned || m.hasZone, t.naive || !m.hasZone
	t.nanos, t.distant = t.nanos || m.clock%time.Microsecond != 0, t.distant || m.year < 1678 || m.year > 2261
}

func (p *Profile) addNested(v Value, line int64) class {
	if p.depth >= maxInferredDepth || p.Declared {
		return classText
	}
	if p.element == nil {
		p.element, p.members = &Profile{Exact: p.Exact, depth: p.depth + 1}, map[string]*Profile{}
	}
	if v.isArray() {
		for _, element := range v.Members {
			p.element.Add(element, line)
		}
		return classList
	}
	for key, member := range v.Members {
		if p.members[key] == nil {
			if len(p.keys) == maxStructFields || key == "" {
				p.members = nil
				return classText
			}
			key = strings.Clone(key)
			p.keys, p.members[key] = append(p.keys, key), &Profile{Exact: p.Exact, depth: p.depth + 1}
		}
		p.members[key].Add(member, line)
	}
	return classObject
}

// Rounded returns the first number, read in the given style, that would come back from a float64 with other digits.
func (p *Profile) Rounded(style Style) Example {
	if style.Decimal == ',' {
		return p.comma.rounded
	}
	return p.point.rounded
}

// ShortYear returns the latest date whose year has two digits, and that year from [DefaultFirstYear] on. Dates within lists and
// objects count too. The year is 0 if there is no such date.
func (p *Profile) ShortYear() (date Example, year int) {
	if p.classes&classText != 0 && !p.Declared {
		return date, 0
	}
	date, year = p.times.shortYearSeen, p.times.shortYear
	within := []*Profile{p.element}
	for _, key := range p.keys {
		within = append(within, p.members[key])
	}
	for _, inner := range within {
		if inner == nil {
			continue
		}
		if innerDate, innerYear := inner.ShortYear(); innerYear > year {
			date, year = innerDate, innerYear
		}
	}
	return date, year
}

// Style returns as much of the column's style as its values prove.
func (p *Profile) Style() (s Style) {
	if p.classes&classText != 0 && !p.Declared {
		return s
	}
	switch {
	case p.point.proven && !p.comma.proven:
		s.Decimal = '.'
	case p.comma.proven && !p.point.proven:
		s.Decimal = ','
	}
	switch {
	case p.times.dayFirst && !p.times.monthFirst:
		s.DateOrder = DayFirst
	case p.times.monthFirst && !p.times.dayFirst:
		s.DateOrder = MonthFirst
	}
	return s
}

// Type returns the type that holds every value read in the given style. Where nothing but missing values was seen it is the
// null type; see Concrete.
func (p *Profile) Type(style Style) arrow.DataType {
	unit := arrow.Microsecond
	if p.times.nanos {
		unit = arrow.Nanosecond
	}
	switch c := p.classes; {
	case c == classNumber && style.Decimal == ',':
		return p.comma.dataType(p.nonFinite)
	case c == 0 && p.wordLike && !p.signed: // without a number beside it, INF is a log level or a code
	case c == classNumber || (c == 0 && p.nonFinite):
		if t := p.point.dataType(p.nonFinite); !p.Exact || t.ID() != arrow.FLOAT64 || p.point.rounded.Text == "" {
			return t
		}
	case c == 0 && p.hasStrings && style.KeepStrings:
	case c == 0:
		return arrow.Null
	case p.nonFinite || (p.times.nanos && p.times.distant):
	case c == classBool:
		return arrow.FixedWidthTypes.Boolean
	case c == classClock:
		return &arrow.Time64Type{Unit: unit}
	case c == classMoment && p.times.zoned:
		return &arrow.TimestampType{Unit: unit, TimeZone: "UTC"}
	case c == classMoment && p.times.clock:
		return &arrow.TimestampType{Unit: unit}
	case c == classMoment:
		return arrow.FixedWidthTypes.Date32
	case c == classList:
		return arrow.ListOf(p.element.Type(style))
	case c == classObject && len(p.keys) > 0:
		fields := make([]arrow.Field, len(p.keys))
		for i, key := range p.keys {
			fields[i] = arrow.Field{Name: key, Type: p.members[key].Type(style), Nullable: true}
		}
		return arrow.StructOf(fields...)
	}
	return arrow.BinaryTypes.String
}

func (p *numberProfile) dataType(nonFinite bool) arrow.DataType {
	const printedFloatDigits = 17 // the shortest form of a float64 has no more
	integer := !p.fractional && !nonFinite
	switch {
	case p.failed:
	case integer && !p.overInt:
		return arrow.PrimitiveTypes.Int64
	case integer && !p.overUint && !p.negative:
		return arrow.PrimitiveTypes.Uint64
	case p.whole <= floatDigits && p.significant <= printedFloatDigits && p.rounded.Text == "":
		return arrow.PrimitiveTypes.Float64
	case !p.exponent && !nonFinite && max(p.whole, floatDigits)+p.fraction <= 38:
		return decimalOf(38, p.fraction)
	case p.whole <= floatDigits:
		return arrow.PrimitiveTypes.Float64
	}
	return arrow.BinaryTypes.String
}
