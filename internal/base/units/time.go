package units

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ErrNotATime is the error of ParseTime for text that has none of its forms.
var ErrNotATime = errors.New("expected a time, such as now, -1h, 08:00Z, 2026-01-31, 2026-01-31T08:00+0100 or @1769846400000")

// ParseTime parses "now", an age (-1h, -7d), @ and milliseconds since 1970, a date, a date and a time of day, or a time of day
// alone, which is today's. A time of day may end in a zone (Z, UTC, +01, +0100, +01:00); without one it is in that of now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if text == "now" {
		return now, nil
	}
	if digits, ok := strings.CutPrefix(text, "@"); ok {
		ms, err := strconv.ParseInt(digits, 10, 64)
		if err != nil || ms < 0 {
			return time.Time{}, ErrNotATime
		}
		return time.UnixMilli(ms), CheckEpochMillis(ms)
	}
	if strings.HasPrefix(text, "-") {
		age, err := ParseDuration(text)
		if err != nil || strings.Trim(text, "-0123456789") == "" { // an age needs its unit
			return time.Time{}, ErrNotATime
		}
		return now.Add(age), nil
	}
	return parseCalendar(strings.Replace(strings.ToUpper(text), "UTC", "Z", 1), now)
}

func parseCalendar(text string, now time.Time) (time.Time, error) {
	if t, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		return t, nil
	}
	for _, date := range []string{"2006-01-02T", "2006-01-02 ", ""} {
		for _, clock := range []string{"15:04:05", "15:04"} {
			for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07"} {
				t, err := time.ParseInLocation(date+clock+zone, text, now.Location())
				if err != nil {
					continue
				}
				if date == "" {
					year, month, day := now.In(t.Location()).Date()
					t = time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), t.Location())
				}
				return t, nil
			}
		}
	}
	return time.Time{}, ErrNotATime
}

// CheckEpochMillis returns an error if a number that should be milliseconds since 1970 is far more likely a time of this century
// in seconds, microseconds or nanoseconds.
func CheckEpochMillis(n int64) error {
	for unit, perSecond := range map[string]int64{"seconds": 1, "microseconds": 1e6, "nanoseconds": 1e9} {
		if seconds := n / perSecond; seconds >= 1e9 && seconds < 4e9 {
			return fmt.Errorf("%d looks like %s since 1970 (%s); expected milliseconds, such as %d", n, unit,
				time.Unix(seconds, 0).UTC().Format(time.RFC3339), seconds*1000)
		}
	}
	return nil
}
