package broker

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// distantBackend takes appends that are durable when done is closed.
type distantBackend struct {
	partition.Backend
	done      chan struct{}
	expedited atomic.Int32
}

func (b *distantBackend) Append(context.Context, batch.Batch, partition.AppendOptions) (*partition.Append, error) {
	return &partition.Append{Pending: b}, nil
}

func (b *distantBackend) Done() <-chan struct{} { return b.done }
func (b *distantBackend) Err() error            { return nil }
func (b *distantBackend) Expedite()             { b.expedited.Add(1) }
func (b *distantBackend) Close() error          { return nil }

func TestTheLogLearnsThatAProducerIsBlocked(t *testing.T) {
	const queue = 16
	for window, records := range map[int][]byte{idempotentWindow: idempotent(7, 0, 0, "v"), queue: records("v")} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, func(o *Options) { o.QueuedMaxRequests = queue })
			defer r.stop()
			topic := r.topic("t", 1, nil)
			require.NoError(t, r.log(topic, 0).Close())
			distant := &distantBackend{done: make(chan struct{})}
			defer close(distant.done)
			r.backend.mu.Lock()
			r.backend.logs[topic.ID][0] = partition.New(partition.Options{Topic: "t", Config: topic.Config}, distant)
			r.backend.mu.Unlock()
			c := r.dial()
			for range window {
				require.Zero(t, distant.expedited.Load())
				c.send(produceTo(9, topic, 0, -1, records))
				synctest.Wait()
			}
			require.EqualValues(t, 1, distant.expedited.Load())
		})
	}
}
