package base_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/units"
)

func TestSizesAreReadInEveryCommonSpelling(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "-1": -1, "010": 10, "512Mi": 512 << 20, "2G": 2e9, "2gib": 2 << 30, "1.5 GB": 15e8, "4.1MB": 41e5, "1k": 1000,
		"7B": 7, "1e9": 1e9, " 1PiB ": 1 << 50, "9223372036854775807": math.MaxInt64,
	} {
		got, err := units.ParseSize(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
		got, err = units.ParseSize(units.FormatSize(want))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for _, text := range []string{"", "MiB", "1.5", "1,5G", "1iB", "NaNB", "8192PiB", "1/2K", "5 apples"} {
		_, err := units.ParseSize(text)
		require.Error(t, err, text)
	}
}

func TestDurationsTakeDaysWeeksAndPlainMilliseconds(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"250": 250 * time.Millisecond, "7d": 168 * time.Hour, "1d12h": 36 * time.Hour, "0.1d": 144 * time.Minute,
		"-2w": -336 * time.Hour, "10m": 10 * time.Minute, "9223372036854775807": math.MaxInt64,
	} {
		got, err := units.ParseDuration(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
		got, err = units.ParseDuration(units.FormatDuration(want))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for _, text := range []string{"", "d", "1M", "1.5", "1..2d", "999999d", "-999999d", "7ds"} {
		_, err := units.ParseDuration(text)
		require.Error(t, err, text)
	}
}

func TestTimesAreReadWithAndWithoutDateAndZone(t *testing.T) {
	now := time.Date(2026, 2, 1, 1, 0, 0, 0, time.FixedZone("", 2*3600))
	for text, want := range map[string]string{
		"now": "2026-01-31T23:00:00Z", "-1d1h": "2026-01-30T22:00:00Z", "@1769846400000": "2026-01-31T08:00:00Z",
		"2026-01-31": "2026-01-30T22:00:00Z", "2026-01-31T08:00Z": "2026-01-31T08:00:00Z", "08:00Z": "2026-01-31T08:00:00Z",
		"00:30": "2026-01-31T22:30:00Z", "2026-01-31T08:00:00+0100": "2026-01-31T07:00:00Z",
		"2026-01-31 08:00:00.25 -01": "2026-01-31T09:00:00.25Z", "2026-01-31 08:00 UTC": "2026-01-31T08:00:00Z",
	} {
		got, err := units.ParseTime(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want, got.UTC().Format(time.RFC3339Nano), text)
	}
	for _, text := range []string{"", "-10", "1h", "@-1", "01/02/2026", "2026-02-30", "08:00 CET"} {
		_, err := units.ParseTime(text, now)
		require.ErrorIs(t, err, units.ErrNotATime, text)
	}
}

func TestAnEpochInAnotherUnitIsQuestioned(t *testing.T) {
	_, err := units.ParseTime("@1769846400", time.Time{})
	require.EqualError(t, err, "1769846400 looks like seconds since 1970 (2026-01-31T08:00:00Z); expected milliseconds, such as 1769846400000")
	require.ErrorContains(t, units.CheckEpochMillis(1769846400e6), "microseconds")
	require.NoError(t, units.CheckEpochMillis(1000))
}
