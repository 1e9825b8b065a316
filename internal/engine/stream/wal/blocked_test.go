package wal

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestOnlyTheGroupOfABlockedWriterIsSealedEarly(t *testing.T) {
	limits := testLimits
	limits.BlockedInterval = 20 * time.Millisecond
	q := newQueueAt(t, limits)
	wait := func() time.Duration {
		due, waiting := q.deadline()
		require.True(t, waiting)
		return due.Sub(q.now)
	}
	q.add(1, 0, 100) // sealed at once
	q.expedite(1, q.now, q.now)
	q.add(2, 0, 100)
	q.expedite(1, q.now, q.now)
	require.Equal(t, limits.BatchInterval, wait(), "the records of stream 1 are on their way")

	q.expedite(2, q.now, q.now)
	require.Equal(t, limits.BlockedInterval, wait())
	q.now = q.now.Add(limits.BlockedInterval)
	q.tick(q.now, q.now)
	q.add(2, 1, 100)
	require.Equal(t, limits.BatchInterval, wait(), "the signal ends with its group")

	require.NoError(t, q.submit(&walItem{record: format.Sentinel()}, q.now, q.now))
	q.now = q.now.Add(limits.BlockedInterval)
	q.expedite(1, q.now, q.now)
	require.Equal(t, []int{1, 1, 2}, q.groups(), "a retry waits for a sentinel")
}

func TestABlockedWriterNeverWaitsLongerThanOthers(t *testing.T) {
	limits := testLimits
	limits.BlockedInterval = time.Hour
	q := newQueueAt(t, limits)
	q.add(1, 0, 100)
	q.add(1, 1, 100)
	q.expedite(1, q.now, q.now)
	due, _ := q.deadline()
	require.Equal(t, q.now.Add(limits.BatchInterval), due)
}

func TestBlockedWritersGetOnePutEachBlockedInterval(t *testing.T) {
	runWAL(t, func(t *testing.T, w *walTest) {
		w.Writer.mu.Lock()
		w.Writer.mu.queue.limits.BlockedInterval = 50 * time.Millisecond
		w.Writer.mu.Unlock()
		w.store.SetInjector(faultstore.Always(faultstore.Fault{
			Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, 40*time.Millisecond) },
		}))
		for range 1000 {
			w.mustAppend()
			w.Expedite(9)
			w.pass(time.Millisecond)
		}
		w.pass(45 * time.Millisecond)
		require.Len(t, w.acked(), 1000)
		require.Equal(t, 21, w.store.Count(objstore.OpPutIfAbsent))
	})
}
