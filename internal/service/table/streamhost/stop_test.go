package streamhost

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// overdue is a context whose deadline passes when done is closed.
type overdue struct {
	context.Context
	done chan struct{}
}

func (o overdue) Done() <-chan struct{} { return o.done }

func (o overdue) Err() error {
	select {
	case <-o.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

func TestF60_AStopWhileTheObjectStoreDoesNotAnswerEndsAndLosesNothing(t *testing.T) {
	bucket, metadata := mem.NewBucket(time.Now), metatest.NewMemory("c")
	silent := faultstore.NewGate(func(faultstore.Op) bool { return true })
	store := faultstore.New(bucket.Open(), nil)
	backend := metadata.Join()
	n := newStreamNodeOver(t, 1, backend, func() objstore.Store { return store })
	engine, err := n.Engine(t.Context())
	require.NoError(t, err)
	id := write(t, engine) // acknowledged, and in the log alone

	store.SetInjector(silent.Inject)
	over := overdue{context.Background(), make(chan struct{})}
	go func() {
		defer close(over.done)
		_, _ = silent.Held(t.Context(), 1)
	}()
	n.killed = true
	err = n.Close(over) // which returns, although nothing answers
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.EqualError(t, err, "the object store mem:// or the metadata did not answer in time; what was acknowledged is in the store, "+
		"and the next start recovers it: context deadline exceeded")
	n.member.Close()
	require.NoError(t, n.log.Close())
	require.NoError(t, backend.Close())

	next := newStreamNode(t, metadata, func() objstore.Store { return bucket.Open() })
	engine, err = next.Engine(t.Context())
	require.NoError(t, err)
	s, err := engine.OpenStream(t.Context(), id, 2)
	require.NoError(t, err)
	got, err := s.Fetch(t.Context(), stream.FetchRequest{Start: 0, End: 3, MaxBytes: 1 << 20})
	require.NoError(t, err)
	require.Len(t, got.Records, 1)
	require.Equal(t, "three", string(got.Records[0].Payload))
}
