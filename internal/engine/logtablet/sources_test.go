package logtablet_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

func (r *rig) sourced(ranges ...arrowbatch.SourceRange) arrowbatch.Batch {
	b, err := r.batch(-1, -1).WithSource(&arrowbatch.Source{ID: 9, Ranges: ranges})
	if err != nil {
		panic(err)
	}
	return b
}

func TestPositionsOfASourceOutliveWritersAndTrimsAndGoWithTheSource(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		overlap := func(ranges ...arrowbatch.SourceRange) *arrowbatch.Source {
			appended, err := r.Append(r.ctx, r.sourced(ranges...))
			require.NoError(t, err)
			return appended[0].Overlap
		}
		require.Nil(t, overlap(arrowbatch.SourceRange{First: 3, Last: 1 << 40, Sum: 7}))
		for _, disturb := range []func(){r.crash, func() { require.NoError(t, r.Trim(r.ctx, r.LogEnd())) }, r.crash, r.reopen} {
			r.Clock.Add(2 * logtablet.DefaultWriterTTL.Milliseconds())
			r.write(-1, -1)
			disturb()
			end := r.LogEnd()
			stored := overlap(arrowbatch.SourceRange{Partition: 1, Last: 5}, arrowbatch.SourceRange{First: 1 << 40, Last: 1 << 41}).Ranges
			require.Len(t, stored, 1)
			require.Equal(t, [2]int64{1 << 40, 7}, [2]int64{stored[0].Last, int64(stored[0].Sum)})
			require.Equal(t, end, r.LogEnd())
		}
		require.Nil(t, overlap(arrowbatch.SourceRange{Partition: 1, Last: 5}), "a refused batch moves no position")

		r.SourcesGone.Store(true)
		_, err := r.Append(r.ctx, r.sourced())
		require.ErrorIs(t, err, logtablet.ErrWriterFenced)
		r.reopen()
		r.SourcesGone.Store(false)
		require.Nil(t, overlap(arrowbatch.SourceRange{Last: 1}))
	})
}

func TestAnOverlapIsReportedOnlyOnceTheStoredRowsAreDurable(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		gate := r.holdWrites()
		r.submit(r.sourced(arrowbatch.SourceRange{Last: 1}))
		repeated := r.submit(r.sourced(arrowbatch.SourceRange{Last: 1}))
		_, err := gate.Held(r.ctx, 1)
		require.NoError(t, err)
		require.False(t, isDone(repeated))
		gate.Open()
		require.NoError(t, repeated.Wait(r.ctx))
	})
}
