package sqlwrite

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// canceledWait is how long a statement goes on after a cancel, once it has reached its commit point.
const canceledWait = 5 * time.Second

// commits has the statements that have reached their commit point, and whose clients are owed the outcome.
type commits struct {
	// cutOff ends when a stopping node waits no longer.
	cutOff context.Context
	cut    context.CancelFunc

	mu         sync.Mutex // orders running.Add before running.Wait
	isDraining bool
	running    sync.WaitGroup
}

func newCommits() *commits {
	c := &commits{}
	c.cutOff, c.cut = context.WithCancel(context.Background())
	return c
}

// enter fails if the caller has gone or the node is stopping. Otherwise it returns a context that outlasts the caller's by a while.
func (c *commits) enter(caller context.Context) (_ context.Context, leave func(), _ error) {
	if caller.Err() != nil {
		return nil, nil, tableservice.Errorf(tableservice.KindOf(caller.Err()), "%v", context.Cause(caller))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isDraining {
		return nil, nil, tableservice.ErrShutdown
	}
	c.running.Add(1)
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(caller))
	forgetNode := context.AfterFunc(c.cutOff, func() { cancel(tableservice.ErrShutdown) })
	forgetCaller := context.AfterFunc(caller, func() {
		_ = backoff.Sleep(ctx, canceledWait) // leave ends this wait
		cancel(context.Cause(caller))
	})
	return ctx, func() {
		forgetNode()
		forgetCaller()
		cancel(nil)
		c.running.Done()
	}, nil
}

// Drain makes INSERT and COPY fail before their commit point, and waits for those that have passed it. A node calls it first when it
// stops, while it can still store their rows. When ctx ends they succeed with a warning, and the job finishes them.
func (s *Service) Drain(ctx context.Context) {
	c := s.commits
	c.mu.Lock()
	c.isDraining = true
	c.mu.Unlock()
	defer context.AfterFunc(ctx, c.cut)()
	c.running.Wait()
}
