package pgvalue

import (
	"bytes"
	"math"
	"time"
)

const (
	secondsPerDay = 24 * 60 * 60
	microsPerDay  = secondsPerDay * 1_000_000
)

// Infinity is the largest number of a type or its negation, as in DuckDB.

func parseDate(text []byte) (days int32, err error) {
	switch string(text) {
	case "infinity":
		return math.MaxInt32, nil
	case "-infinity":
		return -math.MaxInt32, nil
	}
	text, isBC := bytes.CutSuffix(text, []byte(" BC"))
	n, err := parseDays(text, isBC)
	if err != nil || n >= math.MaxInt32 || n <= -math.MaxInt32 {
		return 0, errMalformed
	}
	return int32(n), nil
}

// parseDays reads YYYY-MM-DD, where the year may have more digits.
func parseDays(text []byte, isBC bool) (int64, error) {
	n := len(text)
	if n < 10 || n > 13 || text[n-3] != '-' || text[n-6] != '-' {
		return 0, errMalformed
	}
	year, month, day := number(text[:n-6]), number(text[n-5:n-3]), number(text[n-2:])
	if year < 1 || month < 1 || month > 12 || day < 1 || day > 31 {
		return 0, errMalformed
	}
	if isBC {
		year = 1 - year
	}
	midnight := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	if day > 28 && midnight.Day() != day { // the month is shorter
		return 0, errMalformed
	}
	return midnight.Unix() / secondsPerDay, nil
}

// parseTime refuses 24:00:00, which Arrow's time does not have.
func parseTime(text []byte) (micros int64, err error) {
	clock, fraction, _ := bytes.Cut(text, []byte("."))
	if len(clock) != 8 || clock[2] != ':' || clock[5] != ':' || len(fraction) > 6 {
		return 0, errMalformed
	}
	hour, minute, second, part := number(clock[:2]), number(clock[3:5]), number(clock[6:]), number(fraction)
	if min(hour, minute, second, part) < 0 || hour > 23 || minute > 59 || second > 59 {
		return 0, errMalformed
	}
	for range 6 - len(fraction) {
		part *= 10
	}
	return int64(hour*3600+minute*60+second)*1_000_000 + int64(part), nil
}

func parseTimestamp(text []byte, hasZone bool) (micros int64, err error) {
	switch string(text) {
	case "infinity":
		return math.MaxInt64, nil
	case "-infinity":
		return -math.MaxInt64, nil
	}
	text, isBC := bytes.CutSuffix(text, []byte(" BC"))
	text, isUTC := bytes.CutSuffix(text, []byte("+00"))
	date, clock, _ := bytes.Cut(text, []byte(" "))
	days, err := parseDays(date, isBC)
	if err != nil || isUTC != hasZone {
		return 0, errMalformed
	}
	micros, err = parseTime(clock)
	if err != nil || days > (math.MaxInt64-1-micros)/microsPerDay || days < -math.MaxInt64/microsPerDay {
		return 0, errMalformed
	}
	return days*microsPerDay + micros, nil
}

// number returns the value of a few digits, or -1.
func number(digits []byte) int {
	n := 0
	for _, digit := range digits {
		if digit < '0' || digit > '9' {
			return -1
		}
		n = n*10 + int(digit-'0')
	}
	return n
}
