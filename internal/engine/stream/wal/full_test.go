package wal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

func TestTheNextStartIsTheOldestObjectThatIsStillNeeded(t *testing.T) {
	trimmer := NewTrimmer(TrimEvents{}, time.Second, nil)
	for window := int64(0); window < 4*format.Window; window += format.Window {
		trimmer.Stored(&Group{Window: window, trim: -1, Items: []*walItem{{record: format.Record{Stream: 1, Count: 1}, offset: window}}})
	}
	ledger := trimmer.mu.ledger
	_, isLater := trimmer.NextStart()
	require.False(t, isLater)
	for _, step := range []struct {
		committed, start int64
		deletable        []int64
	}{
		{format.Window, 2 * format.Window, []int64{format.Window}},
		{3 * format.Window, 3 * format.Window, []int64{format.Window, 2 * format.Window}}, // the newest stays
	} {
		ledger.committed(step.committed)
		start, isLater := trimmer.NextStart()
		require.True(t, isLater)
		require.Equal(t, step.start, start)
		trimmer.StartsAt(start)
		require.Equal(t, step.deletable, ledger.deletable())
	}
}

func TestAfterAFailureEachAcknowledgementAllowsOneMorePut(t *testing.T) {
	now := time.Now()
	q := newWALQueue(Limits{BatchBytes: 1, BatchInterval: time.Millisecond, MaxUnflushed: 1 << 20, Inflight: 3, MaxPutAge: time.Hour}, 0)
	q.slowDown()
	for range 20 {
		require.NoError(t, q.submit(&walItem{record: format.Sentinel()}, now, now))
	}
	for _, want := range []int{1, 2, 3, 3} {
		started := q.takeUploads()
		require.Len(t, started, want)
		for _, g := range started {
			_, err := q.finish(g, now)
			require.NoError(t, err)
		}
	}
}
