package filter

import (
	"encoding/hex"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// class is a group of types whose values can be compared with each other.
type class uint8

const (
	noClass class = iota
	booleans
	numbers
	instants // dates and timestamps
	timesOfDay
	durations
	texts // strings and bytes
)

var classExamples = map[class]string{
	booleans:   "true or false",
	numbers:    "a number",
	instants:   "a date or a timestamp such as '2013-03-01 10:00:00+01:00'",
	timesOfDay: "a time of day such as '10:00:00'",
	durations:  "an interval in units from nanoseconds to weeks, such as interval '90 minutes'",
	texts:      "text in single quotes",
}

var constantClasses = map[operandKind]class{
	boolOperand: booleans, numberOperand: numbers, stringOperand: texts, bytesOperand: texts, dateOperand: instants,
	timestampOperand: instants, nowOperand: instants, timeOperand: timesOfDay, intervalOperand: durations,
}

// constant is an exact value. Times are in seconds, and booleans are 0 and 1.
type constant struct {
	number *big.Rat
	// special is NaN or an infinity, if a number has no other value.
	special float64
	text    string
}

// constantOf reads an operand as a value of a class. A plain string can be one of any class.
func constantOf(o operand, as class, now time.Time) (c constant, ok bool) {
	if o.kind != stringOperand && constantClasses[o.kind] != as {
		return c, false
	}
	text := strings.TrimSpace(o.text)
	switch as {
	case texts:
		return constant{text: o.text}, true
	case booleans:
		c.number = map[string]*big.Rat{"false": big.NewRat(0, 1), "true": big.NewRat(1, 1)}[strings.ToLower(text)]
	case numbers:
		if special, found := specials[strings.ToLower(text)]; found {
			return constant{special: special}, true
		}
		c.number = parseNumber(text)
	case instants:
		c.number = instantOf(o, now)
	case timesOfDay:
		if t, found := parseTime("1970-01-01 " + text); found && !strings.ContainsAny(text, "Z+-") {
			c.number = seconds(t)
		}
	case durations:
		if months, length, found := parseInterval(text); found && months == 0 {
			c.number = length
		}
	}
	return c, c.number != nil
}

var specials = map[string]float64{
	"nan": math.NaN(), "inf": math.Inf(1), "infinity": math.Inf(1), "+infinity": math.Inf(1), "-inf": math.Inf(-1), "-infinity": math.Inf(-1),
}

// The bounds on the digits keep exact arithmetic cheap.
const maxNumberBytes = 400

var numberPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?$`) })

// parseNumber returns nil for anything but a decimal number.
func parseNumber(text string) *big.Rat {
	if len(text) > maxNumberBytes || !numberPattern().MatchString(text) {
		return nil
	}
	number, _ := new(big.Rat).SetString(text)
	return number
}

func seconds(t time.Time) *big.Rat {
	whole := big.NewRat(t.Unix(), 1)
	return whole.Add(whole, big.NewRat(int64(t.Nanosecond()), 1e9))
}

// parseTime reads ISO 8601. Without an offset the time is in UTC.
func parseTime(text string) (time.Time, bool) {
	t, ok := parseTimeWithOffset(text)
	return t.UTC(), ok
}

// parseTimeWithOffset is [parseTime] with the offset that was written.
func parseTimeWithOffset(text string) (time.Time, bool) {
	return parseTimeIn(text, "", "Z07:00", "Z07", "Z0700", " Z07:00", " UTC")
}

// zoneOf returns the zone of a timestamp, or "" for UTC and for any other type.
func zoneOf(t arrow.DataType) string {
	timestamp, ok := t.(*arrow.TimestampType)
	if !ok || slices.Contains([]string{"UTC", "ETC/UTC", "GMT", "Z", "+00:00", "+0000"}, strings.ToUpper(timestamp.TimeZone)) {
		return ""
	}
	return timestamp.TimeZone
}

// lacksOffset reports whether an instant is written without one. That of a date is ignored.
func lacksOffset(o operand) bool {
	_, isLocal := parseTimeIn(strings.TrimSpace(o.text), "")
	return isLocal || o.kind == dateOperand
}

// parseTimeIn takes the layouts that the zone may have.
func parseTimeIn(text string, zones ...string) (time.Time, bool) {
	text = strings.Replace(text, "T", " ", 1)
	for _, clock := range []string{"", " 15:04:05", " 15:04"} {
		for _, zone := range zones {
			if t, err := time.Parse(time.DateOnly+clock+zone, text); err == nil {
				return t, true
			}
		}
	}
	return time.Time{}, false
}

// instantOf returns nil if the time or one of its intervals is malformed.
func instantOf(o operand, now time.Time) *big.Rat {
	t, ok := now.UTC(), true
	if o.kind != nowOperand {
		t, ok = parseTime(strings.TrimSpace(o.text))
	}
	if !ok {
		return nil
	}
	if o.kind == dateOperand {
		t = t.Truncate(24 * time.Hour)
	}
	for _, s := range o.shifts {
		months, length, ok := parseInterval(s.interval)
		if !ok {
			return nil
		}
		if s.sign == "-" {
			months, length = -months, length.Neg(length)
		}
		nanoseconds, _ := floor(length.Mul(length, big.NewRat(1e9, 1)))
		whole, rest := new(big.Int).DivMod(nanoseconds, big.NewInt(1e9), new(big.Int))
		if whole.BitLen() > 40 {
			return nil
		}
		t = addMonths(t, months)
		t = time.Unix(t.Unix()+whole.Int64(), int64(t.Nanosecond())+rest.Int64()).UTC()
	}
	return seconds(t)
}

// addMonths keeps the day, or takes the month's last one.
func addMonths(t time.Time, months int) time.Time {
	moved := t.AddDate(0, months, 0)
	if moved.Day() != t.Day() {
		return moved.AddDate(0, 0, -moved.Day())
	}
	return moved
}

var (
	unitLengths = map[string]time.Duration{
		"nanosecond": time.Nanosecond, "microsecond": time.Microsecond, "millisecond": time.Millisecond, "second": time.Second,
		"minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour, "week": 7 * 24 * time.Hour,
	}
	unitMonths = map[string]int{"month": 1, "year": 12}
)

// parseInterval reads amounts with units, such as "1 day 2.5 hours". The length is in seconds.
func parseInterval(text string) (months int, length *big.Rat, ok bool) {
	words := strings.Fields(strings.ToLower(text))
	length = new(big.Rat)
	for i := 0; i+1 < len(words); i += 2 {
		amount, unit := parseNumber(words[i]), strings.TrimSuffix(words[i+1], "s")
		switch {
		case amount == nil:
			return 0, nil, false
		case unitLengths[unit] != 0:
			length.Add(length, amount.Mul(amount, big.NewRat(int64(unitLengths[unit]), 1e9)))
		case unitMonths[unit] != 0 && amount.IsInt() && amount.Num().BitLen() < 17:
			months += unitMonths[unit] * int(amount.Num().Int64())
		default:
			return 0, nil, false
		}
	}
	return months, length, len(words) > 0 && len(words)%2 == 0
}

// floor returns the largest integer that is not above r, and whether that is r.
func floor(r *big.Rat) (*big.Int, bool) { return new(big.Int).Div(r.Num(), r.Denom()), r.IsInt() }

// parseUUID returns the 16 bytes of a UUID's text.
func parseUUID(text string) (string, bool) {
	value, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	return string(value), err == nil && len(text) == 36 && len(value) == 16
}
