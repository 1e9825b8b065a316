package units

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// maxMillis is the most milliseconds that a Duration holds.
const maxMillis = math.MaxInt64 / int64(time.Millisecond)

var daysAndWeeks = regexp.MustCompile(`[\d.]+[dw]`)

// ParseDuration parses plain milliseconds, as Kafka writes them, or Go's notation with d (24 hours) and w (7 days) added: 90s,
// 1d12h, 2w. More plain milliseconds than a Duration holds, such as Kafka's 9223372036854775807, are the longest Duration. The
// error says what was expected and does not repeat the text.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		switch {
		case ms > maxMillis:
			return math.MaxInt64, nil
		case ms < -maxMillis:
			return math.MinInt64, nil
		}
		return time.Duration(ms) * time.Millisecond, nil
	}
	d, err := time.ParseDuration(daysAndWeeks.ReplaceAllStringFunc(text, inMillis))
	if err != nil {
		return 0, errors.New("expected a duration, such as 10s, 5m, 7d, or a number of milliseconds")
	}
	return d, nil
}

// inMillis rewrites a number of days or weeks in a unit that time.ParseDuration knows.
func inMillis(term string) string {
	days, err := strconv.ParseFloat(term[:len(term)-1], 64)
	if err != nil {
		return term
	}
	if strings.HasSuffix(term, "w") {
		days *= 7
	}
	return strconv.FormatFloat(days*24*60*60*1000, 'f', 0, 64) + "ms"
}

// FormatDuration writes a duration so that ParseDuration reads it back: 10m rather than 10m0s.
func FormatDuration(d time.Duration) string {
	if d == math.MaxInt64 {
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
