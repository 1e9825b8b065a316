package logtablet_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

func TestASnapshotDescribesAClosedLogOnlyIfItWasTakenAtItsEnd(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		store, key := r.Options.Store, r.Options.SnapshotKey
		r.fill(2)
		gate := r.holdWrites()
		pending := r.submit(r.sourced(arrowbatch.SourceRange{Last: 11}))
		go gate.Open()
		final, err := r.Final(r.ctx)
		require.NoError(t, err)
		require.True(t, isDone(pending))
		sources := []arrowbatch.Source{{ID: 9, Ranges: []arrowbatch.SourceRange{{Last: 11}}}}
		require.Equal(t, logtablet.Final{End: 6, Sources: sources, UnsourcedEnd: 4, LastBatches: map[int64]int64{}}, final)
		require.NoError(t, r.Close(r.ctx))

		storedFinal, isKnown := logtablet.StoredFinal(store, key, 6)
		require.True(t, isKnown)
		require.Equal(t, final, storedFinal)
		summary, isKnown := logtablet.StoredSummary(store, key, 0, 6)
		require.True(t, isKnown)
		require.Equal(t, r.Summary(), summary)

		_, isKnown = logtablet.StoredFinal(store, key, 8)
		require.False(t, isKnown)
		_, isKnown = logtablet.StoredSummary(store, key, 0, 8)
		require.False(t, isKnown)
	})
}

func TestASummaryResolvesOnlyTimesOutsideItsBatches(t *testing.T) {
	s := logtablet.Summary{LogStart: 2, HighWatermark: 8, MinTimestamp: 100, MaxTimestamp: 200}
	for ms, want := range map[int64]int64{100: 2, 101: -1, 200: -1, 201: 8} {
		offset, isKnown := s.OffsetForTimestamp(ms)
		if !isKnown {
			offset = -1
		}
		require.Equal(t, want, offset, ms)
	}
}

func TestTheFirstOffsetOfACommitTimeMayBeInAnEarlierBatch(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(2)
		for range 3 {
			r.write(-1, -1)
		}
		for offset, want := range []int64{0, 0, 2, 2, 4, 4, 4, 4, 4, 4} {
			first, err := r.FirstCommittedWith(r.ctx, int64(offset))
			require.NoError(t, err)
			require.Equal(t, want, first, offset)
		}
	})
}

func TestSizesAndTrimmedRowsAreCountedFromTheLogStart(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(4)
		batchBytes := r.Size() / 4
		require.NoError(t, r.Trim(r.ctx, 2))
		require.NoError(t, r.Trim(r.ctx, 4))
		require.EqualValues(t, 4, r.Options.Counters.TrimmedRows.Load())
		require.Equal(t, batchBytes+batchBytes/2, r.SizeBelow(7))
	})
}

func TestAStreamThatWasLeftOpenCanBeOpenedElsewhereOnceItIsClosed(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(1)
		require.NoError(t, logtablet.CloseLeftOpen(r.ctx, r.Options.Engine, catalog.Stream{ID: r.Options.Stream, Epoch: int64(r.LeaderEpoch())}))
		r.Start(2)
		require.EqualValues(t, 2, r.Open().HighWatermark())
	})
}
