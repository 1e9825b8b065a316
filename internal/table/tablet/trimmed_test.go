package tablet_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTrimmedUntilIsNeverBeforeTheLastTrimmedRow(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		var times []int64
		write := func() {
			times = append(times, r.Clock.Add(1000))
			r.write(-1, -1)
		}
		for range 4 {
			write()
		}
		require.Zero(t, r.TrimmedUntil())
		require.NoError(t, r.TrimChangelog(r.ctx, 2))
		r.crash()
		require.Equal(t, times[0], r.TrimmedUntil())

		require.NoError(t, r.TrimChangelog(r.ctx, 3))
		require.Equal(t, times[1], r.TrimmedUntil(), "a trim into a batch")
		r.Clock.Add(1000)
		r.crash()
		require.Equal(t, times[3], r.TrimmedUntil(), "the snapshot is older than the trim")

		require.NoError(t, r.TrimChangelog(r.ctx, 6))
		write()
		r.reopen()
		require.Equal(t, times[2], r.TrimmedUntil())

		require.NoError(t, r.Trim(r.ctx, 10))
		require.GreaterOrEqual(t, r.TrimmedUntil(), times[4])
	})
}
