package sqlrows

import (
	"math"
	"time"
)

// ParseDuration reads an interval such as "7 days" or "1h30m", in which a day has 24 hours. It returns false for one that is
// negative, or has months or years, whose lengths vary, and for a number without a unit, except 0.
func ParseDuration(text string) (_ time.Duration, isValid bool) {
	const day = 24 * time.Hour
	interval, err := parseInterval([]byte(text))
	if err != nil || interval.Months != 0 || interval.Days < 0 || interval.Nanoseconds < 0 {
		return 0, false
	}
	if int64(interval.Days) > (math.MaxInt64-interval.Nanoseconds)/int64(day) {
		return 0, false
	}
	d := time.Duration(interval.Days)*day + time.Duration(interval.Nanoseconds)
	return d, d == 0 || !onlySeconds.MatchString(text)
}
