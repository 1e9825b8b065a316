package wal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

func TestAGroupLingersOnlyWhileAllItsRecordsMay(t *testing.T) {
	const ms = time.Millisecond
	limits := testLimits
	limits.BatchInterval, limits.MaxLinger = ms, 30*ms
	q := newQueueAt(t, limits)
	// add returns how long the open group still waits.
	add := func(linger time.Duration) time.Duration {
		require.NoError(t, q.submit(&walItem{record: format.Record{Stream: 1, Count: 1}, linger: linger}, q.now, q.now))
		due, waiting := q.deadline()
		if !waiting {
			return 0
		}
		return due.Sub(q.now)
	}
	require.Equal(t, 20*ms, add(20*ms))
	q.now = q.now.Add(15 * ms)
	require.Equal(t, 15*ms, add(20*ms), "the limit counts from the first record")
	require.Zero(t, add(0))

	require.Equal(t, ms, add(0))
	require.Equal(t, ms, add(20*ms), "an earlier record of the group may not linger")
}
