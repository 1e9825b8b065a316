package sqlrows

import (
	"math"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// intervalUnit is a number of months, of days or of microseconds.
type intervalUnit struct{ months, days, micros int64 }

var intervalUnits = func() map[string]intervalUnit {
	units := map[string]intervalUnit{}
	for names, unit := range map[string]intervalUnit{
		"us usec usecs microsecond microseconds": {micros: 1},
		"ms msec msecs millisecond milliseconds": {micros: time.Millisecond.Microseconds()},
		"s sec secs second seconds":              {micros: time.Second.Microseconds()},
		"m min mins minute minutes":              {micros: time.Minute.Microseconds()},
		"h hr hrs hour hours":                    {micros: time.Hour.Microseconds()},
		"d day days":                             {days: 1},
		"w week weeks":                           {days: 7},
		"mon mons month months":                  {months: 1},
		"y yr yrs year years":                    {months: 12},
		"decade decades":                         {months: 120},
		"century centuries":                      {months: 1200},
		"millennium millennia":                   {months: 12000},
	} {
		for name := range strings.FieldsSeq(names) {
			units[name] = unit
		}
	}
	return units
}()

const intervalAmount = `[+-]?\d{1,19}(?:\.\d{1,12})?`

var (
	// intervalPart matches a clock such as -01:30:00, or an amount and its unit.
	intervalPart = regexp.MustCompile(`^(?:([+-]?)(\d{1,19}):([0-5]\d)(?::([0-5]\d(?:\.\d{1,12})?))?(?: +|$)|(` + intervalAmount + `) *([a-z]+) *)`)
	onlySeconds  = regexp.MustCompile(`^` + intervalAmount + `$`)
	isoInterval  = regexp.MustCompile(strings.ReplaceAll(`^P(?:#Y)?(?:#M)?(?:#W)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?$`, "#", "("+intervalAmount+")"))
	isoUnits     = []string{"y", "mon", "w", "d", "h", "m", "s"}
)

// parseInterval reads amounts with their units and a clock, as in "1 week -02:30:00 ago", or ISO 8601's "P1DT2H".
// It refuses what PostgreSQL would round, and fractions of a month.
func parseInterval(text []byte) (arrow.MonthDayNanoInterval, error) {
	var sum intervalSum
	if parts := isoInterval.FindStringSubmatch(string(text)); parts != nil {
		for i, amount := range parts[1:] {
			if amount != "" {
				sum.add(amount, isoUnits[i])
			}
		}
		return sum.total(false)
	}
	if onlySeconds.Match(text) {
		sum.add(string(text), "s")
		return sum.total(false)
	}
	rest := strings.TrimPrefix(strings.ToLower(string(text)), "@ ")
	rest, isNegated := strings.CutSuffix(rest, " ago")
	for rest != "" && !sum.isInvalid {
		part := intervalPart.FindStringSubmatch(rest)
		if part == nil {
			return arrow.MonthDayNanoInterval{}, errValue
		}
		rest = rest[len(part[0]):]
		if !strings.HasSuffix(part[0], " ") && strings.IndexAny(rest, "+-") == 0 { // PostgreSQL takes 1h30m, but not 1h-30m
			return arrow.MonthDayNanoInterval{}, errValue
		}
		if sign := part[1]; part[2] != "" {
			sum.addClock(sign+part[2], sign+part[3], sign+"0"+part[4])
		} else {
			sum.add(part[5], part[6])
		}
	}
	return sum.total(isNegated)
}

// intervalSum adds the parts of an interval exactly.
type intervalSum struct {
	months, days, micros big.Rat
	used                 []intervalUnit // each may come once
	isInvalid            bool
}

func (s *intervalSum) add(amount, unitName string) {
	unit, isUnit := intervalUnits[unitName]
	value, isNumber := new(big.Rat).SetString(amount)
	if !isUnit || !isNumber {
		s.isInvalid = true
		return
	}
	s.use(unit)
	if unitName[0] == 's' && !value.IsInt() { // PostgreSQL counts a fraction of seconds as the smaller units
		s.use(intervalUnits["ms"], intervalUnits["us"])
	}
	times := func(value *big.Rat, n int64) *big.Rat { return new(big.Rat).Mul(value, big.NewRat(n, 1)) }
	months := times(value, unit.months)
	s.isInvalid = s.isInvalid || !months.IsInt()
	days := times(value, unit.days)
	wholeDays := new(big.Rat).SetInt(new(big.Int).Quo(days.Num(), days.Denom()))
	s.months.Add(&s.months, months)
	s.days.Add(&s.days, wholeDays)
	s.micros.Add(&s.micros, times(days.Sub(days, wholeDays), (24*time.Hour).Microseconds()))
	s.micros.Add(&s.micros, times(value, unit.micros))
}

func (s *intervalSum) addClock(hours, minutes, seconds string) {
	s.add(hours, "h")
	s.add(minutes, "m")
	s.add(seconds, "s")
	if value, isNumber := new(big.Rat).SetString(seconds); isNumber && value.IsInt() {
		s.use(intervalUnits["ms"], intervalUnits["us"])
	}
}

func (s *intervalSum) use(units ...intervalUnit) {
	for _, unit := range units {
		s.isInvalid = s.isInvalid || slices.Contains(s.used, unit)
		s.used = append(s.used, unit)
	}
}

func (s *intervalSum) total(isNegated bool) (arrow.MonthDayNanoInterval, error) {
	const nanosPerMicro = int64(time.Microsecond)
	isValid := !s.isInvalid && len(s.used) > 0
	whole := func(value *big.Rat, limit int64) int64 {
		isValid = isValid && value.IsInt() && value.Num().CmpAbs(big.NewInt(limit)) <= 0
		if isNegated {
			return -value.Num().Int64()
		}
		return value.Num().Int64()
	}
	v := arrow.MonthDayNanoInterval{
		Months:      int32(whole(&s.months, math.MaxInt32)),
		Days:        int32(whole(&s.days, math.MaxInt32)),
		Nanoseconds: whole(&s.micros, math.MaxInt64/nanosPerMicro) * nanosPerMicro,
	}
	if !isValid {
		return arrow.MonthDayNanoInterval{}, errValue
	}
	return v, nil
}
