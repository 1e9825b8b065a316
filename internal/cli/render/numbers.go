package render

import (
	"cmp"
	"fmt"
	"strings"
)

// Plural formats a count with its noun.
func Plural[N ~int | ~int32 | ~int64](n N, noun string) string {
	switch {
	case n == 1:
		return "1 " + noun
	case strings.HasSuffix(noun, "ch"):
		return Count(n) + " " + noun + "es"
	}
	return Count(n) + " " + noun + "s"
}

// Dash is [Text], with a dash for the empty text.
func Dash(text string) string { return cmp.Or(Text(text), "-") }

// OffsetText formats an offset, or a dash for a negative one.
func OffsetText(offset int64) string {
	if offset < 0 {
		return "-"
	}
	return fmt.Sprint(offset)
}

// Count formats n with a comma every three digits.
func Count[N ~int | ~int32 | ~int64 | ~uint64](n N) string {
	digits := fmt.Sprintf("%d", n)
	sign := ""
	if strings.HasPrefix(digits, "-") {
		sign, digits = "-", digits[1:]
	}
	var b strings.Builder
	for i, d := range digits {
		if i > 0 && (len(digits)-i)%3 == 0 {
			b.WriteByte(',')
		}
		b.WriteRune(d)
	}
	return sign + b.String()
}

// Size formats n bytes with a binary unit: 512 B, 1.5 KiB, 20.0 MiB.
func Size(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n)/1024, 0
	for value >= 1024 && unit < 3 {
		value /= 1024
		unit++
	}
	return fmt.Sprintf("%.1f %s", value, []string{"KiB", "MiB", "GiB", "TiB"}[unit])
}
