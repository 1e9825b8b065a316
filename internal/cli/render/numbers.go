package render

import (
	"cmp"
	"fmt"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// Plural formats a count with its noun.
func Plural[N ~int | ~int32 | ~int64](n N, noun string) string {
	return Count(n) + " " + english.PluralWord(int(n), noun, "")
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
func Count[N ~int | ~int32 | ~int64 | ~uint64](n N) string { return humanize.Comma(int64(n)) }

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
