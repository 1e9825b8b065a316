package wal

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

func journaledQueue(t *testing.T) *queueAt {
	limits := testLimits
	limits.JournalSkipsInterval, limits.BlockedInterval = true, limits.BatchInterval
	limits.BatchBytes, limits.MaxUnflushed = 8<<20, 64<<20
	q := newQueueAt(t, limits)
	q.journal.IsJournaled.Store(true)
	return q
}

func (q *queueAt) finishAll() {
	for _, g := range q.takeUploads() {
		_, err := q.finish(g, q.now)
		require.NoError(q.t, err)
	}
	q.tick(q.now, q.now)
}

func TestWithAJournalOnlyALargeGroupThatNobodyWaitsForKeepsItsInterval(t *testing.T) {
	q := journaledQueue(t)
	q.add(1, 0, 100)
	q.add(1, 1, 100)
	q.add(1, 2, 100)
	require.Equal(t, []int{1}, q.groups(), "the others gather while it is written")
	q.finishAll()
	require.Equal(t, []int{2}, q.groups())
	q.finishAll()

	q.add(1, 3, journalhint.MaxObjectBytes)
	require.Empty(t, q.groups())
	q.expedite(1, q.now, q.now)
	require.Equal(t, []int{1}, q.groups())
	q.finishAll()

	q.journal.IsJournaled.Store(false)
	q.add(1, 4, 100)
	require.Empty(t, q.groups())
}

func TestAnEpochsOffsetsLastThirtyYearsAtTheHighestRate(t *testing.T) {
	const steps, year = 10_000, 365.25 * 24 * 3600
	const windowsPerStep = (math.MaxInt64 - OrderedFrom) / format.Window / steps
	q, seconds := journaledQueue(t), 0.0
	q.limits.BatchInterval, q.open = 0, &Group{blocked: true}
	for step := range int64(steps) {
		q.next = OrderedFrom + step*windowsPerStep*format.Window
		seconds += q.interval().Seconds() * windowsPerStep
	}
	require.Greater(t, seconds/year, 30.0)
	require.Less(t, leastInterval(OrderedFrom+56e9*format.Window), 200*time.Microsecond)
}
