package logtablet_test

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

func TestTheSnapshotOfATrimmedLogKeepsItsStoredForm(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(3)
		require.NoError(t, r.TrimChangelog(r.ctx, 2))
		require.NoError(t, r.Close(r.ctx))
		stored, _ := r.Options.Store.Get(r.Options.SnapshotKey)
		require.JSONEq(t, `{"v":1,"offset":6,"max_timestamp":1760000002000,"min_timestamp":1760000000000,"leader_epoch":1,
			"sizes":[{"o":0,"b":0},{"o":2,"b":300},{"o":4,"b":600},{"o":6,"b":900}],
			"trimmed":{"offset":2,"timestamp":1760000000000},"unsourced":{"from":0,"to":6}}`, string(stored))
		r.Tablet = r.Open()
		require.EqualValues(t, 1760000000000, r.TrimmedUntil())
	})
}
