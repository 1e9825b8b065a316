package wal

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

// keepingStore keeps the buffer of its last PUT, as a request that is still being sent does. The pool overwrites what it gets back.
type keepingStore struct {
	objstore.Store
	buffer, content []byte
}

func (w *walTest) keepBuffers() *keepingStore {
	s := &keepingStore{Store: w.store}
	w.Writer.mu.Lock() // a hedge whose timer has begun takes it before it reads the field
	defer w.Writer.mu.Unlock()
	w.Writer.store = s
	return s
}

func (s *keepingStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	s.buffer, s.content = data, bytes.Clone(data)
	return s.Store.PutIfAbsent(ctx, key, data)
}

func (s *keepingStore) isIntact() bool { return len(s.buffer) > 0 && bytes.Equal(s.buffer, s.content) }

func TestTheBufferOfAnOnlyRequestIsReused(t *testing.T) {
	runWAL(t, func(t *testing.T, w *walTest) {
		store := w.keepBuffers()
		w.appendAlone()
		require.Equal(t, []string{"0"}, w.acked())
		require.NotEqual(t, store.content, store.buffer)
	})
}

func TestABufferIsNotReusedWhileAHedgeReadsIt(t *testing.T) {
	runHedged(t, faultstore.NewGate, func(w *walTest, slow *faultstore.Gate) {
		store, hedge := w.keepBuffers(), faultstore.NewGate(faultstore.Writes)
		defer hedge.Open()
		w.store.SetInjector(hedge.Inject)
		w.pass(testHedgeAfter + time.Millisecond)
		slow.Open()
		require.Equal(w.t, []string{"20"}, w.acked())
		require.True(w.t, store.isIntact())
	})
}

// A request that has failed may still be on its way.
func TestABufferIsNotReusedAfterARequestHasFailed(t *testing.T) {
	for failure, want := range map[error]string{objstore.ErrTransient: "0", objstore.ErrDenied: "0 failed"} {
		runWAL(t, func(t *testing.T, w *walTest) {
			store := w.keepBuffers()
			w.store.SetInjector(faultstore.FailNth(0, failure))
			w.appendAlone()
			w.pass(time.Minute)
			require.Equal(t, []string{want}, w.acked())
			require.True(t, store.isIntact())
		})
	}
}
