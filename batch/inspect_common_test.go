package batch

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheCommonPathAcceptsOnlyWhatTheGeneralOneDoes(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	field := func() []byte {
		if rng.IntN(8) == 0 {
			return nil
		}
		return make([]byte, []int{0, 1, 20, 63, 64, 300, 8191, 8192}[rng.IntN(1+rng.IntN(8))])
	}
	accepted := 0
	for range 200 {
		builder := NewBuilder(BuilderOptions{})
		for range 1 + rng.IntN(12) {
			headers := slices.Repeat([]RecordHeader{{Key: "h", Value: field()}}, rng.IntN(3))
			builder.Add(goldenTime+rng.Int64N(1+rng.Int64N(20_000))-100, field(), field(), headers...)
		}
		whole, err := builder.Build()
		require.NoError(t, err)
		for range 100 {
			b := slices.Clone(whole)
			for range rng.IntN(3) {
				payload := b.Payload()
				payload[rng.IntN(1+rng.IntN(min(len(payload), 200)))] = byte(rng.Uint32())
			}
			rules := DefaultRules(goldenTime)
			rules.Compacted = rng.IntN(4) == 0
			rules.AfterMaxMs = rng.Int64N(20_000)
			accepted += requireSameAsGeneral(t, b, &rules)
		}
	}
	require.Greater(t, accepted, 10_000)
}

// requireSameAsGeneral returns how many records the common path accepted.
func requireSameAsGeneral(t *testing.T, b Batch, rules *Rules) int {
	var common, general recordScanner
	common.reset(b, Limits{})
	general.reset(b, Limits{})
	got := inspection{maxTimestamp: noTimestamp}
	want := got
	got.acceptCommon(&common, b.BaseTimestamp(), rules)
	for index := range common.index {
		require.True(t, general.skim())
		require.Equal(t, index, general.raw.offsetDelta)
		timestamp := b.BaseTimestamp() + general.raw.timestampDelta
		want.maxTimestamp = max(want.maxTimestamp, timestamp)
		want.check(&general, index, timestamp, rules)
	}
	require.Equal(t, want, got)
	require.Len(t, common.win, len(general.win))
	return int(common.index)
}
