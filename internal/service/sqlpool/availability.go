package sqlpool

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	// recheckInterval is how often a pool whose workers cannot start tries again by itself.
	recheckInterval = 15 * time.Second
	checkTimeout    = 30 * time.Second
)

// IsAvailable reports whether workers can start here, as far as the pool knows. It does no I/O.
func (p *Pool) IsAvailable() bool { return !p.o.Off && !p.cannotStart.Load() }

// noteStart records the result of an attempt to start a worker, unless that was cut short.
func (p *Pool) noteStart(ctx context.Context, err error) {
	if ctx.Err() == nil && !errors.Is(err, errKilledAtStart) {
		p.cannotStart.Store(err != nil)
	}
}

// Monitor keeps [Pool.IsAvailable] current without statements. It asks the interpreter for its packages before it returns. While
// workers cannot start, it tries one now and then, until the pool is closed.
func (p *Pool) Monitor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	modules, err := sources()
	if err == nil {
		_, err = p.probe(ctx, p.python(), modules[probeModule])
	}
	p.cannotStart.Store(err != nil)
	p.running.Go(func() {
		for backoff.Sleep(p.life, recheckInterval) == nil {
			if !p.IsAvailable() {
				_ = p.tryWorker(p.life) // statements report the error
			}
		}
	})
}

// tryWorker starts a worker and ends it.
func (p *Pool) tryWorker(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	w, err := p.start(ctx, "")
	p.noteStart(ctx, err)
	if err == nil {
		w.kill()
	}
	return err
}

// Check starts a worker without a server, and ends it. It returns the interpreter that it has tried.
func Check(ctx context.Context, o Options) (python string, _ error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	p := New(o)
	// A worker opens its socket with a call that it expects to be refused.
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return status.Error(codes.PermissionDenied, "no statement is running")
	}))
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(p.Listener()) }) // it ends with Stop
	defer serving.Wait()
	defer server.Stop()
	defer p.Close()
	return p.python(), p.tryWorker(ctx)
}
