package soak

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// growth is how many times its rise in the first quarter of a run a gauge may keep. Under steady growth it has risen by three
// times that when the last quarter begins.
const growth = 1.5

// levelsOff judges the samples of a run that was planned to take planned of them, and may have been extended. A gauge has
// leveled off if, from the last quarter on, it came back to near its peak of the first quarter. Compaction and garbage
// collection make a sawtooth, which a slow machine stretches, so only its lowest point counts.
func levelsOff(samples []float64, planned int, slack float64) bool {
	base, peak := slices.Min(samples[:planned/4]), slices.Max(samples[:planned/4])
	return slices.Min(samples[planned-planned/4:]) <= base+growth*(peak-base)+slack
}

func TestOnlyLastingGrowthFails(t *testing.T) {
	series := func(n int, at func(i int) int) (samples []float64) {
		for i := range n {
			samples = append(samples, float64(at(i)))
		}
		return samples
	}
	sawtooth := func(i int) int { return 100 + 20*(i%7) }
	stalled := func(i int) int { return 100 * (1 + i%50) }
	require.True(t, levelsOff(series(40, sawtooth), 40, 0))
	require.False(t, levelsOff(series(40, stalled), 40, 0))
	require.True(t, levelsOff(series(60, stalled), 40, 0), "an extended run outlasts a stall")
	require.False(t, levelsOff(series(120, func(i int) int { return 10_000 + i }), 40, 0))
	require.False(t, levelsOff(series(120, func(i int) int { return sawtooth(i) + 30*i }), 40, 0))
}
