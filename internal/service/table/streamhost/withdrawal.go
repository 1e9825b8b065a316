package streamhost

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
)

// withdrawal keeps a node from running an engine while others do its work. It does not use the host's token, whose holder may
// be waiting for the store. The zero value lets engines run.
type withdrawal struct {
	mu        sync.Mutex
	withdrawn bool
	engine    *stream.Engine                              // the newest one
	calls     map[context.Context]context.CancelCauseFunc // see unlessActive
}

// unlessActive runs a call unless the node has withdrawn, and cancels it if the node does so meanwhile. Then it returns [ErrWithdrawn].
func (w *withdrawal) unlessActive(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w.mu.Lock()
	if w.calls == nil {
		w.calls = map[context.Context]context.CancelCauseFunc{}
	}
	w.calls[ctx] = cancel
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.calls, ctx)
	}()
	if w.active() {
		return ErrWithdrawn
	}
	err := call(ctx)
	if err != nil && errors.Is(context.Cause(ctx), ErrWithdrawn) {
		return ErrWithdrawn
	}
	return err
}

// start calls open unless the node has withdrawn, and cancels it if the node does so meanwhile. Calls must not overlap.
func (w *withdrawal) start(ctx context.Context, open func(context.Context) (*stream.Engine, error)) (*stream.Engine, error) {
	var engine *stream.Engine
	err := w.unlessActive(ctx, func(ctx context.Context) (err error) {
		engine, err = open(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	w.engine = engine
	w.mu.Unlock()
	if w.active() {
		abandon(engine)
		return nil, ErrWithdrawn
	}
	return engine, nil
}

// begin fails the engine's waiting appends and reads, so that their clients go to other nodes. It is false if the node had
// withdrawn already.
func (w *withdrawal) begin() bool {
	w.mu.Lock()
	first := !w.withdrawn
	w.withdrawn = true
	engine := w.engine
	for _, cancel := range w.calls {
		cancel(ErrWithdrawn)
	}
	w.mu.Unlock()
	if first && engine != nil {
		abandon(engine)
	}
	return first
}

func (w *withdrawal) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.withdrawn = false
}

func (w *withdrawal) active() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.withdrawn
}

// newest returns the engine that was started last, or nil.
func (w *withdrawal) newest() *stream.Engine {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.engine
}

// stalled is [stream.Engine.Stalled] of the newest engine.
func (w *withdrawal) stalled(d time.Duration) error {
	engine := w.newest()
	if engine == nil {
		return nil
	}
	return engine.Stalled(d)
}

// abandon stops an engine as a crash would. What it has acknowledged is in its WAL.
func abandon(engine *stream.Engine) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = engine.Close(ended) // it says that it could not close cleanly
}
