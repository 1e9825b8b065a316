package reconcile

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service"
)

// Bounds of the backoff after a failed pass.
const minBackoff, maxBackoff = 50 * time.Millisecond, 2 * time.Second

// Source is the metadata log.
type Source interface {
	View() *meta.State
	Changes() <-chan struct{}
}

// Func makes some local state agree with view. It must be idempotent, and cheap when there is nothing to do: it runs
// after every change of the metadata, though it may skip intermediate states.
type Func func(ctx context.Context, view *meta.State) error

// Reconciler runs functions that follow the metadata log. It is safe for concurrent use.
type Reconciler struct {
	env    *service.Env
	source Source
}

// New returns a reconciler whose loops end with the life of env.
func New(env *service.Env, source Source) *Reconciler { return &Reconciler{env: env, source: source} }

// Loop is one registered function. Each has its own goroutine, so a slow object store does not delay disk topics.
type Loop struct {
	source Source
	wake   chan struct{}
	cancel context.CancelFunc
	done   chan struct{}
	last   atomic.Pointer[pass]
}

// pass is the result of one call of a Func.
type pass struct {
	view *meta.State // nil before the first
	err  error
	next chan struct{} // closed when there is a newer result
}

// Add calls f now and after every change, never concurrently, and retries with backoff while it fails.
func (r *Reconciler) Add(name string, f Func) *Loop {
	ctx, cancel := context.WithCancel(r.env.Life)
	l := &Loop{source: r.source, wake: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{})}
	l.last.Store(&pass{next: make(chan struct{})})
	if !r.env.Go(func() { l.run(ctx, f, r.env.Log.With("reconciler", name)) }) {
		close(l.done)
	}
	return l
}

func (l *Loop) run(ctx context.Context, f Func, log *slog.Logger) {
	defer close(l.done)
	failures := 0
	for ctx.Err() == nil {
		changed := l.source.Changes()
		view := l.source.View()
		err := f(ctx, view)
		previous := l.last.Swap(&pass{view: view, err: err, next: make(chan struct{})})
		close(previous.next)
		var retry <-chan time.Time
		if err == nil {
			failures = 0
		} else {
			if ctx.Err() == nil && (previous.err == nil || previous.err.Error() != err.Error()) {
				log.Warn("local state does not match the metadata yet; retrying", "error", err)
			}
			retry = time.After(backoff.Policy{Min: minBackoff, Max: maxBackoff}.Delay(failures))
			failures++
		}
		select {
		case <-changed:
		case <-retry:
		case <-l.wake:
		case <-ctx.Done():
		}
	}
}

// Wake requests a pass although the metadata has not changed. It does not block.
func (l *Loop) Wake() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Sync waits for a pass over the current metadata, or newer, and returns that pass's error.
func (l *Loop) Sync(ctx context.Context) error {
	index := l.source.View().Index()
	for {
		p := l.last.Load()
		if p.view != nil && p.view.Index() >= index {
			return p.err
		}
		select {
		case <-p.next:
		case <-l.done:
			return service.ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Stop cancels the running pass and waits for it, or for the end of ctx.
func (l *Loop) Stop(ctx context.Context) error {
	l.cancel()
	select {
	case <-l.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
