package capture

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// sweep pages through the keys or the rows of a table.
type sweep struct {
	cancel  context.CancelFunc
	batches chan []string
	err     error // set before batches is closed
	keys    []string
}

// startSweep must be called when the table has all changes up to a marker that is later than the cause of the sweep.
func (pl *planner) startSweep(ctx context.Context, buckets int32, scan func(context.Context, int32, func([]string) error) error) *sweep {
	ctx, cancel := context.WithCancel(ctx)
	w := &sweep{cancel: cancel, batches: make(chan []string)}
	send := func(keys []string) error {
		select {
		case w.batches <- keys:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	pl.background.Go(func() {
		defer close(w.batches)
		for bucket := int32(0); bucket < buckets && w.err == nil; bucket++ {
			w.err = supervisor.Guard(pl.log, func() error { return scan(ctx, bucket, send) })
		}
	})
	return w
}

// peek returns up to n of the next keys, and none at the end.
func (w *sweep) peek(n int) ([]string, error) {
	for len(w.keys) < n {
		keys, isOpen := <-w.batches
		if !isOpen {
			return w.keys, w.err
		}
		w.keys = append(w.keys, keys...)
	}
	return w.keys[:n], nil
}

// peekBatch is peek within one batch of the scan, which bounds the size of the rows.
func (w *sweep) peekBatch(n int) ([]string, error) {
	_, err := w.peek(1)
	return w.keys[:min(n, len(w.keys))], err
}

func (w *sweep) skip(n int) { w.keys = w.keys[n:] }

// stop may be called on nil.
func (w *sweep) stop() {
	if w != nil {
		w.cancel()
	}
}
