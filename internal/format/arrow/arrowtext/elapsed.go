package arrowtext

import (
	"cmp"
	"math"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// The Unix times of 0001-01-01 and 10000-01-01. A number outside them was given with the wrong unit.
const firstEpochSecond, endEpochSecond = -62135596800, 253402300800

// epochNumber reads text as a Unix time, if the style allows that.
func (s Style) epochNumber(text string) (number, bool) {
	if s.Epoch == 0 {
		return number{}, false
	}
	n, err := s.number(text)
	return n, err == nil
}

// epochTicks converts a Unix time between units, exactly or not at all.
func (n number) epochTicks(from time.Duration, to arrow.TimeUnit) (int64, error) {
	digits, err := n.scaled(int(math.Round(math.Log10(float64(from) / float64(to.Multiplier())))))
	if err != nil {
		return 0, err
	}
	ticks, err := strconv.ParseInt(digits, 10, 64)
	seconds := ticks / int64(time.Second/to.Multiplier())
	if err != nil || seconds < firstEpochSecond || seconds >= endEpochSecond {
		return 0, errRange
	}
	return ticks, nil
}

// Both forms capture a sign, days, hours, minutes and seconds.
var durationForms = sync.OnceValue(func() []*regexp.Regexp {
	return []*regexp.Regexp{
		regexp.MustCompile(`^(-?)(?:(\d{1,6}) days?(?:,? \+?|$))?(?:(\d+):([0-5]\d):([0-5]\d(?:\.\d{1,9})?))?$`),
		regexp.MustCompile(`^(-?)P(?:(\d{1,6})D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d{1,9})?)S)?)?$`),
	}
})

// goDuration respells "1 days 02:03:04", "26:03:04" and "P1DT2H3M4S" for time.ParseDuration, and returns other text as it is.
func goDuration(text string) string {
	for form, pattern := range durationForms() {
		parts := pattern.FindStringSubmatch(text)
		if parts == nil || parts[2]+parts[3]+parts[4]+parts[5] == "" {
			continue
		}
		sign, days := parts[1], strconv.Itoa(24*atoi(parts[2]))+"h"
		clock := cmp.Or(parts[3], "0") + "h" + cmp.Or(parts[4], "0") + "m" + cmp.Or(parts[5], "0") + "s"
		if form != 0 || sign == "" || parts[2] == "" {
			return sign + days + clock
		}
		// In Python's "-1 days +23:00:00", only the days are negative.
		whole, wholeErr := time.ParseDuration(days)
		rest, restErr := time.ParseDuration(clock)
		if wholeErr == nil && restErr == nil {
			return (rest - whole).String()
		}
	}
	return text
}
