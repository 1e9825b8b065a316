package wal

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// runTrimmer is [runWAL] with a trimmer. Three windows have a record each, and none is committed.
func runTrimmer(t *testing.T, test func(t *testing.T, w *walTest, trimmer *Trimmer)) {
	runWAL(t, func(t *testing.T, w *walTest) {
		trimmer := NewTrimmer(TrimEvents{}, time.Second, func(error) {})
		trimmer.Writer = w.Writer
		w.hooks.Stored = trimmer.Stored
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { trimmer.Run(ctx) })
		w.storeWindows(3)
		test(t, w, trimmer)
	})
}

func (w *walTest) hasWindow(window int64) bool {
	synctest.Wait()
	_, err := w.base.Head(w.t.Context(), w.windowKey(window))
	return err == nil
}

func TestAFailedDeleteIsRepeatedLaterOrAtTheNextTrim(t *testing.T) {
	for _, trimsAgain := range []bool{false, true} {
		runTrimmer(t, func(t *testing.T, w *walTest, trimmer *Trimmer) {
			w.store.SetInjector(faultstore.When(faultstore.Matching(objstore.OpDelete, w.windowKey(1)), faultstore.FailNth(0, objstore.ErrTransient)))
			trimmer.Committed(format.Window)
			w.storeWindows(1)
			require.True(t, w.hasWindow(1))
			require.True(t, trimmer.HoldsUpTo(format.Window))
			if trimsAgain {
				trimmer.Committed(2 * format.Window)
				w.storeWindows(1)
			} else {
				w.pass(DeleteRetry)
			}
			require.False(t, w.hasWindow(1))
			require.False(t, trimmer.HoldsUpTo(format.Window))
			require.Equal(t, 2, w.store.Count(objstore.OpDelete))
		})
	}
}

func TestTheFirstRecordOfALogIsHeldUntilItsObjectIsEmptied(t *testing.T) {
	runTrimmer(t, func(t *testing.T, w *walTest, trimmer *Trimmer) {
		require.True(t, trimmer.HoldsUpTo(0))
		trimmer.Committed(0)
		require.True(t, trimmer.HoldsUpTo(0))
		w.storeWindows(1)
		require.True(t, w.hasWindow(0))
		require.False(t, trimmer.HoldsUpTo(0))
	})
}

func TestDeleteAllTriesEveryBatchAndReportsTheFailure(t *testing.T) {
	base := mem.New()
	keys := make([]string, objstore.MaxPage+1)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
		require.NoError(t, base.Put(t.Context(), keys[i], nil))
	}
	require.ErrorIs(t, DeleteAll(t.Context(), faultstore.New(base, faultstore.FailNth(0, objstore.ErrDenied)), keys), objstore.ErrDenied)
	left, err := ListAll(t.Context(), base, "")
	require.NoError(t, err)
	require.Len(t, left, objstore.MaxPage)
}
