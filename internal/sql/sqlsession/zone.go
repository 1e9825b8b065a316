package sqlsession

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

var (
	zoneOffset   = regexp.MustCompile(`^([+-]?)(\d{1,2})(?::([0-5]\d))?$`)
	decimalHours = regexp.MustCompile(`^[+-]?\d{1,2}(\.(0+|250*|50*|750*))?$`)
)

const maxZoneOffset = 16*time.Hour - time.Minute

// parseZone returns a zone, and its name for clients and workers. As in PostgreSQL, a bare number is hours east of Greenwich, and
// other offsets are west of it.
func parseZone(text string) (_ *time.Location, name string, _ error) {
	west, isOffset := parseOffset(strings.TrimPrefix(strings.TrimPrefix(strings.ToUpper(text), "UTC"), "GMT"))
	if decimalHours.MatchString(text) {
		hours, _ := strconv.ParseFloat(text, 64) // it has matched
		west = -time.Duration(hours * float64(time.Hour))
		isOffset = true
	}
	name = text
	switch {
	case isOffset && west%time.Hour != 0 && west.Abs() <= maxZoneOffset:
		return time.FixedZone(isoOffset(-west), int(-west.Seconds())), posixName(-west), nil // Arrow's types take this form
	case isOffset && west%time.Hour == 0:
		name = fmt.Sprintf("Etc/GMT%+d", int(west.Hours()))
	}
	if slices.Contains([]string{"utc", "gmt", "z", "etc/utc", "etc/gmt+0"}, strings.ToLower(name)) {
		return time.UTC, "UTC", nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" {
		return time.UTC, "", Errorf("22023", "invalid time zone %.100q: use a name such as Europe/Berlin, or an offset such as GMT-05:30", text)
	}
	return zone, name, nil
}

// parseOffset reads hours with a sign and minutes, which are both optional.
func parseOffset(text string) (_ time.Duration, isOffset bool) {
	parts := zoneOffset.FindStringSubmatch(text)
	if parts == nil {
		return 0, false
	}
	offset, err := time.ParseDuration(parts[1] + parts[2] + "h" + cmp.Or(parts[3], "0") + "m")
	return offset, err == nil
}

// isoOffset returns a text such as +05:30.
func isoOffset(offset time.Duration) string {
	return time.Unix(0, 0).In(time.FixedZone("", int(offset.Seconds()))).Format("-07:00")
}

// posixName takes an offset east of Greenwich.
func posixName(east time.Duration) string { return "GMT" + isoOffset(-east) }
