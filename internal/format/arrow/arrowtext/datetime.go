package arrowtext

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

const secondsPerDay = 24 * 60 * 60

// moment is a date with an optional time of day and zone offset.
type moment struct {
	year, month, day int
	unordered        bool // 03/04/2026: month and day hold the first and the second number
	dotted           bool // 03.04.2026, which is day first unless the column shows otherwise
	codeLike         bool // 20260403, 1.2.26: a date only in a column declared as one
	shortYear        bool // 3/4/26: the century is a guess
	clock            time.Duration
	hasClock         bool
	offset           int // seconds east of UTC
	hasZone          bool
}

func (m moment) valid() bool {
	return m.month >= 1 && m.month <= 12 && m.day >= 1 &&
		(m.day <= 28 || m.day <= time.Date(m.year, time.Month(m.month)+1, 0, 0, 0, 0, 0, time.UTC).Day())
}

func (m moment) swapped() moment {
	m.month, m.day = m.day, m.month
	return m
}

// in returns the instant, taking a moment without an offset as wall time in zone.
func (m moment) in(zone *time.Location) time.Time {
	if m.hasZone {
		zone = time.UTC
	}
	return time.Date(m.year, time.Month(m.month), m.day, 0, 0, int(m.clock/time.Second)-m.offset, int(m.clock%time.Second), zone)
}

// isUniqueIn reports whether the clocks of a zone show a moment without an offset exactly once.
func (m moment) isUniqueIn(zone *time.Location) bool {
	wall := m.in(time.UTC)
	instants := map[int64]bool{}
	for _, nearby := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := wall.Add(nearby).In(zone).Zone()
		instant := wall.Add(-time.Duration(offset) * time.Second)
		if _, actual := instant.In(zone).Zone(); actual == offset {
			instants[instant.Unix()] = true
		}
	}
	return len(instants) == 1
}

func cutLetters(s string) (letters, rest string) {
	i := 0
	for i < len(s) && s[i]|0x20-'a' < 26 {
		i++
	}
	return s[:i], s[i:]
}

func abbreviates(word, name string) bool {
	return len(word) >= 3 && len(word) <= len(name) && strings.EqualFold(word, name[:len(word)])
}

// datePart is a number, or the name of a month if width is 0.
type datePart struct{ value, width int }

func cutDatePart(s string) (part datePart, rest string, ok bool) {
	if digits, rest := cutDigits(s); digits != "" {
		if suffix, after := cutLetters(rest); suffix == "st" || suffix == "nd" || suffix == "rd" || suffix == "th" {
			rest = after
		}
		return datePart{atoi(digits), len(digits)}, rest, len(digits) <= 2 || len(digits) == 4
	}
	word, rest := cutLetters(s)
	for month := time.January; month <= time.December; month++ {
		if abbreviates(word, month.String()) {
			return datePart{value: int(month)}, rest, true
		}
	}
	return part, s, false
}

// atoi reads digits whose count the caller limits.
func atoi(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}

// DefaultFirstYear is the first of the hundred years that two digits stand for, as in POSIX's strptime.
const DefaultFirstYear = 1969

// yearFrom returns the first year from first on that ends in the same two digits as year.
func yearFrom(first, year int) int { return first + (year%100-first%100+100)%100 }

func cutDate(s string) (m moment, rest string, ok bool) {
	if digits, rest := cutDigits(s); len(digits) == 8 {
		return moment{year: atoi(digits[:4]), month: atoi(digits[4:6]), day: atoi(digits[6:]), codeLike: true}, rest, true
	}
	if word, rest := cutLetters(s); word != "" {
		for day := time.Sunday; day <= time.Saturday; day++ {
			if abbreviates(word, day.String()) {
				s = strings.TrimLeft(rest, ", ")
			}
		}
	}
	var p [3]datePart
	var sep [2]string
	for i := range p {
		p[i], s, ok = cutDatePart(s)
		if !ok {
			return m, s, false
		}
		if i < len(sep) {
			rest := strings.TrimLeft(s, "-/., ")
			sep[i], s = s[:len(s)-len(rest)], rest
		}
	}
	named := p[0].width == 0 || p[1].width == 0
	if !named && (sep[0] != sep[1] || (sep[0] != "-" && sep[0] != "/" && sep[0] != ".")) {
		return m, s, false
	}
	m = moment{year: p[2].value, month: p[0].value, day: p[1].value, unordered: !named, dotted: sep[0] == "."}
	switch {
	case p[0].width == 4:
		version := m.dotted && p[1].width+p[2].width < 4 // 2026.3.1
		return moment{year: p[0].value, month: p[1].value, day: p[2].value, codeLike: version}, s, p[2].width > 0
	case p[2].width < 2 || p[0].width+p[1].width == 0:
		return m, s, false
	case p[1].width == 0:
		m = m.swapped()
	}
	if p[2].width == 2 {
		m.year, m.shortYear = yearFrom(DefaultFirstYear, m.year), true
		m.codeLike = (!named && sep[0] != "/") || sep[0] == ""
	}
	return m, s, true
}

// cutClock reads H:MM[:SS[.fraction]] [AM|PM].
func cutClock(s string) (clock time.Duration, rest string, ok bool) {
	hours, s := cutDigits(s)
	if hours == "" || len(hours) > 2 || !strings.HasPrefix(s, ":") {
		return 0, s, false
	}
	minutes, s := cutDigits(s[1:])
	seconds, fraction := "00", ""
	if strings.HasPrefix(s, ":") {
		seconds, s = cutDigits(s[1:])
		if s != "" && (s[0] == '.' || s[0] == ',') {
			fraction, s = cutDigits(s[1:])
		}
	}
	h, m, sec := atoi(hours), atoi(minutes), atoi(seconds)
	if word, after := cutLetters(strings.TrimLeft(s, " \u202f")); strings.EqualFold(word, "am") || strings.EqualFold(word, "pm") {
		if h > 12 {
			return 0, s, false
		}
		h %= 12
		s = after
		if word[0]|0x20 == 'p' {
			h += 12
		}
	}
	if len(minutes) != 2 || len(seconds) != 2 || len(fraction) > 9 || h > 23 || m > 59 || sec > 59 {
		return 0, s, false
	}
	clock = time.Duration(h*3600+m*60+sec) * time.Second
	if fraction != "" {
		clock += time.Duration(atoi(fraction + "000000000"[len(fraction):]))
	}
	return clock, s, true
}

func scanZone(s string) (offset int, ok bool) {
	s = strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(s, "UTC"), "GMT"), " UTC")
	if s == "" || s == "Z" || s == "z" {
		return 0, true
	}
	digits, rest := cutDigits(strings.Replace(s[1:], ":", "", 1))
	if len(digits) == 2 && len(s) == 3 {
		digits += "00"
	}
	if rest != "" || len(digits) != 4 || digits[:2] > "18" || digits[2:] > "59" {
		return 0, false
	}
	offset = atoi(digits[:2])*3600 + atoi(digits[2:])*60
	if s[0] == '-' {
		return -offset, true
	}
	return offset, s[0] == '+'
}

// scanMoment reads a date that is valid in at least one order of day and month, and what follows it.
func scanMoment(s string) (moment, bool) {
	m, s, ok := cutDate(s)
	if !ok || (!m.valid() && (!m.unordered || !m.swapped().valid())) {
		return m, false
	}
	if s == "" {
		return m, true
	}
	m.clock, s, m.hasClock = cutClock(strings.TrimLeft(s, "Tt ,"))
	if !m.hasClock || s == "" {
		return m, m.hasClock
	}
	m.offset, m.hasZone = scanZone(strings.TrimSpace(s))
	return m, m.hasZone
}

// ticks returns t in a unit since the epoch, exactly or not at all.
func ticks(t time.Time, unit arrow.TimeUnit) (int64, error) {
	nanos := int64(unit.Multiplier())
	if int64(t.Nanosecond())%nanos != 0 {
		return 0, errPrecision
	}
	if unit == arrow.Nanosecond && (t.Before(time.Unix(0, math.MinInt64)) || t.After(time.Unix(0, math.MaxInt64))) {
		return 0, errRange
	}
	return t.Unix()*(1e9/nanos) + int64(t.Nanosecond())/nanos, nil
}
