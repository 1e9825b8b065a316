package logtablet_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

func TestPacedSnapshotsKeepToTheirRate(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const perSecond, burst, seconds = 100, 1000, 600
		r.Options.SnapshotRate = rate.NewLimiter(perSecond, burst)
		r.reopen()
		var stored, snapshots int
		var covered int64
		for writer := range int64(seconds) {
			r.write(writer%50, int32(writer/50))
			r.Clock.Add(1000)
			now, err := r.SnapshotPast(r.ctx, math.MaxInt64)
			require.NoError(t, err)
			if now > covered {
				value, _ := r.Options.Store.Get(r.Options.SnapshotKey)
				stored, snapshots, covered = stored+len(value), snapshots+1, now
			}
		}
		require.Less(t, stored, burst+perSecond*seconds)
		require.Greater(t, snapshots, 10)

		r.crash()
		require.Len(t, r.Writers(), 50)
	})
}

func TestTheSnapshotsOfCompactionKeepToTheRate(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const perSecond, burst, seconds = 100, 1000, 600
		r.Options.SnapshotRate = rate.NewLimiter(perSecond, burst)
		r.reopen()
		var stored, passes int
		for range seconds {
			r.Clock.Add(1000)
			skipped, err := r.SkipTo(r.ctx, r.LogEnd()+1)
			require.NoError(t, err)
			require.NoError(t, skipped.Wait(r.ctx))
			end, err := r.PrepareReplace(r.ctx, r.LogEnd())
			require.NoError(t, err)
			if end > 0 {
				require.NoError(t, r.FinishCompaction(r.ctx, logtablet.Compaction{CleanBelow: end}))
				value, _ := r.Options.Store.Get(r.Options.SnapshotKey)
				stored += 2 * len(value)
				passes++
			}
		}
		require.Less(t, stored, burst+perSecond*seconds)
		require.Greater(t, passes, 10)
	})
}
