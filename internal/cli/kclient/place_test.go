package kclient

import (
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli"
)

func TestPlacesAreWrittenInManyWays(t *testing.T) {
	zone := time.FixedZone("there", 2*60*60)
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, zone)
	at := func(year int, month time.Month, day, hour, minute, second int) int64 {
		return time.Date(year, month, day, hour, minute, second, 0, zone).UnixMilli()
	}
	for word, want := range map[string]Place{
		"start": {Kind: AtStart}, "earliest": {Kind: AtStart}, "beginning": {Kind: AtStart},
		"end": {Kind: AtEnd}, "latest": {Kind: AtEnd},
		"0": {Kind: atOffset}, "4711": {Kind: atOffset, n: 4711}, "-10": {Kind: beforeEnd, n: 10},
		"now": {atTime, now.UnixMilli()}, "@1769846400000": {atTime, 1769846400000},
		"-1h": {atTime, at(2026, 3, 10, 11, 0, 0)}, "-90m": {atTime, at(2026, 3, 10, 10, 30, 0)},
		"-7d":                  {atTime, at(2026, 3, 3, 12, 0, 0)},
		"1969-12-31":           {Kind: atTime}, // -1 and -2 would ask for the end and the start
		"2026-01-31":           {atTime, at(2026, 1, 31, 0, 0, 0)},
		"2026-01-31T08:15":     {atTime, at(2026, 1, 31, 8, 15, 0)},
		"2026-01-31 08:15":     {atTime, at(2026, 1, 31, 8, 15, 0)},
		"2026-01-31 08:15:30":  {atTime, at(2026, 1, 31, 8, 15, 30)},
		"2026-01-31T08:15:30":  {atTime, at(2026, 1, 31, 8, 15, 30)},
		"2026-01-31T06:15:30Z": {atTime, at(2026, 1, 31, 8, 15, 30)},
	} {
		got, err := ParsePlace(&cobra.Command{}, "from", word, now)
		require.NoError(t, err, word)
		require.Equal(t, want, got, word)
	}
	for _, word := range []string{"", "tomorrow", "1h", "+1h", "-d", "@", "@-1", "@x", "2026-13-01", "-1y", "1.5", "--1h"} {
		_, err := ParsePlace(&cobra.Command{}, "from", word, now)
		require.Error(t, err, word)
		require.True(t, cli.IsUsage(err), word)
	}
}

func TestTheLastRecordsBeginNoEarlierThanThePartition(t *testing.T) {
	readable := map[int32]extent{0: {Start: 0, End: 50}, 1: {Start: 45, End: 50}}
	offsets, err := Place{Kind: beforeEnd, n: 10}.Resolve(t.Context(), nil, "orders", readable)
	require.NoError(t, err)
	require.Equal(t, map[int32]int64{0: 40, 1: 45}, offsets)
}
