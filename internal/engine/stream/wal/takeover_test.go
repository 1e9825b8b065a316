package wal

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// storeWindows appends records that each get an object of their own.
func (w *walTest) storeWindows(count int) {
	for range count {
		w.mustAppend()
		require.NoError(w.t, w.Flush(w.t.Context()))
	}
}

func (w *walTest) requireNextAppendFenced() {
	w.t.Helper()
	w.appendAlone()
	acks := w.acked()
	require.Equal(w.t, fmt.Sprint(w.next-1, " fenced by 13"), acks[len(acks)-1])
}

// The stale listing makes the takeover put a fence ahead of the writer. With one object, that fence also ends the log.
func TestTheWriterIsFencedAfterATakeoverWhicheverFenceEndsItsLog(t *testing.T) {
	for objects := range 5 {
		runWAL(t, func(t *testing.T, w *walTest) {
			w.storeWindows(objects)
			takeover := Takeover{Store: &staleListing{Store: w.base}, Prefix: testPrefix, Ended: 12, By: 13}
			run, err := takeover.End(t.Context())
			require.NoError(t, err)
			require.Len(t, run.Objects, objects)
			w.requireNextAppendFenced()
		})
	}
}

func TestTheWriterStaysFencedWhenADelayedTakeoverFindsAnEarlierEnd(t *testing.T) {
	runWAL(t, func(t *testing.T, w *walTest) {
		w.storeWindows(1)
		recoverAndDelete := func(ctx context.Context) {
			winner := Takeover{Store: w.base, Prefix: testPrefix, Ended: 12, By: 14}
			run, err := winner.End(ctx)
			require.NoError(t, err)
			require.EqualValues(t, format.Window, run.To)
			require.NoError(t, w.base.Delete(ctx, run.Objects[0].Key))
		}
		listings := 0
		delayed := faultstore.New(&staleListing{Store: w.base}, func(op faultstore.Op) (fault faultstore.Fault) {
			if op.Kind == objstore.OpList {
				listings++
				if listings == 2 { // it has put its fence ahead
					fault.Hook = recoverAndDelete
				}
			}
			return fault
		})
		loser := Takeover{Store: delayed, Prefix: testPrefix, Ended: 12, By: 13}
		run, err := loser.End(t.Context())
		require.NoError(t, err)
		require.Zero(t, run.To)
		w.requireNextAppendFenced()
	})
}

func TestATakeoverLooksAtAGapAFewTimesAndThenRefusesTheLog(t *testing.T) {
	runWAL(t, func(t *testing.T, w *walTest) {
		w.storeWindows(3)
		require.NoError(t, w.base.Delete(t.Context(), w.windowKey(1)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		store, began := faultstore.New(w.base, nil), time.Now()
		takeover := Takeover{Store: store, Prefix: testPrefix, Ended: 12, By: 13}
		_, err := takeover.End(ctx)
		require.Equal(t, &WALGapError{Want: w.windowKey(1), Next: w.windowKey(2)}, err)
		require.Equal(t, gapLooks*gapPause, time.Since(began))
		require.Zero(t, store.Count(objstore.OpPutIfAbsent))
	})
}

func TestATakeoverPausesWhileTheStoreListsAnObjectThatItDoesNotHave(t *testing.T) {
	const listings = 10
	runWAL(t, func(t *testing.T, w *walTest) {
		w.storeWindows(1)
		store := faultstore.New(w.base, nil)
		store.SetInjector(func(op faultstore.Op) (fault faultstore.Fault) {
			if op.Kind == objstore.OpReadRange && store.Count(objstore.OpList) < listings {
				fault.Err = objstore.ErrNotFound
			}
			return fault
		})
		began := time.Now()
		takeover := Takeover{Store: store, Prefix: testPrefix, Ended: 12, By: 13}
		run, err := takeover.End(t.Context())
		require.NoError(t, err)
		require.Len(t, run.Objects, 1)
		require.GreaterOrEqual(t, time.Since(began), (listings-freeLooks-2)*gapPause)
	})
}

func TestTheFenceThatEndsALogIsTheLowestAboveTheTrimOffset(t *testing.T) {
	s := Survey{Own: map[int64]Object{}, Fences: map[int64]Object{}, Trim: -1}
	add := func(window, epoch, trim int64) {
		s.Add(Object{Key: fmt.Sprint(window), Header: format.WALHeader{Start: window * format.Window, Epoch: epoch, Trim: trim}}, 12)
	}
	add(1, 13, -1)
	add(2, 12, format.Window)
	_, fenced := s.Fence()
	require.False(t, fenced, "that window was written, trimmed and deleted before")
	add(5, 14, -1)
	add(3, 13, -1)
	add(4, 12, -1)
	fence, _ := s.Fence()
	require.Equal(t, "3", fence.Key)
	require.Equal(t, []Object{s.Own[2*format.Window], s.Own[4*format.Window]}, s.From(2*format.Window))
}
