package wal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestAPutWhoseReplyWasLostIsRepeatedUntilItsObjectCanBeCompared(t *testing.T) {
	for _, readErr := range []error{objstore.ErrTransient, objstore.ErrNotFound} {
		runWAL(t, func(t *testing.T, w *walTest) {
			var tries []int
			w.hooks.Retried = func(e PutRetriedEvent) { tries = append(tries, e.Try) }
			w.store.SetInjector(faultstore.First(
				faultstore.When(faultstore.Writes, faultstore.LoseReply(0, objstore.ErrTransient)),
				faultstore.When(faultstore.Matching(objstore.OpGet, w.windowKey(0)), faultstore.FailNth(0, readErr)),
			))
			w.mustAppend()
			w.pass(time.Minute)
			require.Equal(t, []string{"0"}, w.acked(), readErr)
			require.Equal(t, []int{1, 2}, tries)
		})
	}
}

func TestWithoutAnIntervalTheNextGroupWaitsForTheCallersOfAllAcknowledgedGroups(t *testing.T) {
	runWAL(t, func(t *testing.T, w *walTest) {
		w.Writer.mu.queue.limits.BatchInterval = 0
		gate := faultstore.NewGate(faultstore.Matching(objstore.OpPutIfAbsent, w.windowKey(0)))
		w.store.SetInjector(gate.Inject)
		w.appendAlone()
		w.appendAlone()
		w.pass(time.Second)
		gate.Open()
		require.Len(t, w.acked(), 2)
		w.mustAppend()
		require.Len(t, w.acked(), 2)
		w.mustAppend()
		require.Len(t, w.acked(), 4)
	})
}
