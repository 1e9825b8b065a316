package kvtablet

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// lifetime tells all parts of a tablet whether it has stopped, and lets each of them stop it.
type lifetime struct {
	log  *logtablet.Tablet
	ctx  context.Context // its cause is the tablet's error
	stop context.CancelCauseFunc

	using sync.RWMutex // held for reading while Pebble is used, and for writing to close it
}

func newLifetime(log *logtablet.Tablet) *lifetime {
	l := &lifetime{log: log}
	l.ctx, l.stop = context.WithCancelCause(context.Background())
	return l
}

// Err returns nil while the tablet and its changelog are open.
func (l *lifetime) Err() error {
	if l.ctx.Err() != nil {
		return context.Cause(l.ctx)
	}
	return l.log.Err()
}

// fail stops the tablet after an error of the local store, which the next open rebuilds.
func (l *lifetime) fail(err error) error {
	if err == nil {
		return nil
	}
	l.stop(fmt.Errorf("%w: %w", logtablet.ErrFailed, err))
	return l.Err()
}

// use runs f while the database is open.
func (l *lifetime) use(f func() error) error {
	l.using.RLock()
	defer l.using.RUnlock()
	if err := l.Err(); err != nil {
		return err
	}
	return f()
}

// await waits for a channel that may be nil, or until the tablet stops serving reads.
func (l *lifetime) await(ctx context.Context, drained <-chan struct{}) error {
	if drained == nil {
		return nil
	}
	select {
	case <-drained:
	case <-l.ctx.Done():
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// awaitOpen is await with an error if the tablet has stopped.
func (l *lifetime) awaitOpen(ctx context.Context, done <-chan struct{}) error {
	err := l.await(ctx, done)
	return cmp.Or(context.Cause(l.ctx), err)
}
