package service

import (
	"context"
	"log/slog"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// ErrClosed is the cause of contexts that the node's shutdown cancelled.
var ErrClosed = lifetime.ErrClosed

// Env is what a node gives each of its subsystems. Its fields do not change once the first subsystem has started.
type Env struct {
	NodeID  int32
	Log     *slog.Logger
	Now     func() time.Time
	Reg     *observe.Registry
	Metrics observe.Node
	Traces  *observe.Traces // may be nil; its methods accept that
	// Clock is where Now comes from. It says whether data may be removed by age.
	Clock *clock.Clock
	// Life ends when clients are gone and the logs are about to be closed.
	Life context.Context
	// Fail reports that the node cannot continue. It does not block.
	Fail func(error)
	// Failures takes the outcomes of maintenance, such as snapshots and retention.
	Failures *failing.Tracker

	background
	end context.CancelCauseFunc
}

// NewEnv returns an environment with its own metrics registry and the real clock. Its Fail only logs.
func NewEnv(nodeID int32, log *slog.Logger, version string) *Env {
	e := &Env{NodeID: nodeID, Log: log, Now: time.Now, Reg: observe.NewRegistry(), Failures: &failing.Tracker{}}
	e.Clock = clock.Unchecked(func() time.Time { return e.Now() })
	e.Metrics = observe.NewNode(e.Reg, version)
	e.Fail = func(err error) { log.Error("the node cannot continue", "error", err) }
	e.Life, e.end = context.WithCancelCause(context.Background())
	return e
}

// Cancel ends Life without waiting for background work.
func (e *Env) Cancel() { e.end(ErrClosed) }

// Stop ends Life and waits for the goroutines that Go started, or for the end of ctx.
func (e *Env) Stop(ctx context.Context) error {
	e.Cancel()
	return e.stop(ctx)
}
