package render

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestARepairShowsOnATerminalHowFarItIs(t *testing.T) {
	var terminal strings.Builder
	now := time.Unix(0, 0)
	bar := &BytesBar{w: &terminal}
	bar.More(5) // before anything is expected
	bar.Add(1024)
	bar.bar.terminal, bar.bar.now, bar.bar.start = true, func() time.Time { return now }, now
	now = now.Add(time.Second)
	bar.More(507)
	bar.Add(1024)
	now = now.Add(time.Second)
	bar.More(4096)
	bar.End()
	bar.End()
	require.Equal(t, "\rreading    "+strings.Repeat("█", 15)+strings.Repeat("░", 15)+" 512 B / 1.0 KiB  512 B/s"+
		"\rreading    "+strings.Repeat("█", 30)+" 2.0 KiB / 2.0 KiB  1.0 KiB/s"+
		"\rreading    "+strings.Repeat("█", 30)+" 2.0 KiB / 2.0 KiB  1.0 KiB/s\n", terminal.String())
}

func TestCountsHaveTheirNoun(t *testing.T) {
	require.Equal(t, []string{"0 members", "1 member", "1,234 members"},
		[]string{Plural(0, "member"), Plural(1, "member"), Plural(1234, "member")})
}

func TestProgressFillsALineOnATerminalAndOtherwiseTellsTheEnd(t *testing.T) {
	now := time.Unix(0, 0)
	clock := func() time.Time { return now }
	var plain strings.Builder
	p := &Progress{w: &plain, label: "done", total: 1000, Unit: Count[int64], now: clock, start: now}
	now = now.Add(2 * time.Second)
	p.Set(500)
	require.Empty(t, plain.String())
	p.Finish(1000)
	require.Equal(t, "done       "+strings.Repeat("█", 30)+" 1,000 / 1,000  500/s\n", plain.String())

	var terminal strings.Builder
	now = time.Unix(0, 0)
	p = &Progress{w: &terminal, terminal: true, label: "done", total: 1000, Unit: Count[int64], now: clock, start: now}
	now = now.Add(time.Second)
	p.Set(500)
	p.Set(501) // too soon to be drawn
	now = now.Add(time.Second)
	p.Finish(1000)
	require.Equal(t, "\rdone       "+strings.Repeat("█", 15)+strings.Repeat("░", 15)+" 500 / 1,000  500/s"+
		"\rdone       "+strings.Repeat("█", 30)+" 1,000 / 1,000  500/s\n", terminal.String())
}
