package logtablet_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

const yearMs = 365 * 24 * 3600 * 1000

func (r *rig) writeAYearAhead() {
	r.Clock.Add(yearMs)
	r.write(7, 0)
	r.Clock.Add(-yearMs)
}

func TestRowsWithCommitTimesInTheFutureExpireNeitherEarlyNorMuchLate(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const ageSeconds = 200
		r.writeAYearAhead()
		for second := range int64(1000) {
			r.write(-1, -1)
			require.NoError(t, r.Retain(r.ctx, logtablet.Retention{Age: ageSeconds * time.Second}))
			keptSeconds := (r.LogEnd() - r.LogStart()) / 2
			require.GreaterOrEqual(t, keptSeconds, min(second+1, ageSeconds+1))
			require.LessOrEqual(t, keptSeconds, int64(ageSeconds+ageSeconds/8+2))
			if second%150 == 0 {
				r.reopen()
			}
			r.Clock.Add(1000)
		}
	})
}

func TestWritersExpireWhileCommitTimesLieInTheFuture(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.writeAYearAhead()
		r.reopen()
		for day := range int32(9) {
			require.Len(t, r.Writers(), min(int(day)+1, 2))
			r.write(8, day)
			require.NoError(t, r.Snapshot(r.ctx))
			r.Clock.Add(24 * 3600 * 1000)
		}
		require.Len(t, r.Writers(), 1)
	})
}

func TestAClockThatWasBehindExpiresNothingWhenItReturns(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(3)
		for _, stepMs := range []int64{-yearMs, yearMs, -600_000, 600_000} {
			r.Clock.Add(stepMs)
			require.NoError(t, r.Retain(r.ctx, logtablet.Retention{Age: time.Hour}))
			require.Zero(t, r.LogStart())
			r.reopen()
		}
	})
}
