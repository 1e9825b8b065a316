package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/cluster"
)

// Close stops the node cleanly: it refuses new clients, answers outstanding requests, syncs and closes every log, writes
// the checkpoints and the clean-shutdown marker, and unlocks the data directory. It takes a second or two.
//
// If ctx ends first, connections are cut, and Close returns soon after with an error that names the step that a disk is
// holding up. That step continues if the disk ever responds; until then there is no clean-shutdown marker, and the next
// start checks the logs. A second call waits for the first and returns the same error.
func (n *Node) Close(ctx context.Context) error { return n.stop(ctx, n.cluster) }

// stop undoes the start, once. member is nil outside a cluster; otherwise it ends the waits for an etcd that is gone.
func (n *baseStage) stop(ctx context.Context, member *cluster.Member) error {
	n.closing.once.Do(func() {
		n.closing.err = n.close(ctx, member)
		close(n.closing.done)
	})
	<-n.closing.done
	return n.closing.err
}

func (n *baseStage) close(ctx context.Context, member *cluster.Member) error {
	began := n.clock.Machine()
	n.status.Enter("closing", len(n.closers))
	n.env.Metrics.Ready.Set(0)
	var step atomic.Value
	closed := make(chan error, 1)
	go func() {
		closed <- member.Shutdown(func() error { return n.closeAll(ctx, &step) })
	}()
	err := waitFor(ctx, closed, &step)
	n.env.Cancel()
	n.fail(ErrClosed)
	if err != nil {
		n.log.Error("not closed cleanly", "error", err)
		return err
	}
	n.log.Info("closed", "took", n.clock.Machine().Sub(began))
	return nil
}

// closeAll undoes the steps of start-up in reverse order.
func (n *baseStage) closeAll(ctx context.Context, step *atomic.Value) error {
	var errs []error
	for _, c := range slices.Backward(n.closers) {
		step.Store(c.name)
		n.log.Debug("closing", "step", c.name)
		if err := c.close(ctx); err != nil {
			errs = append(errs, fmt.Errorf("node: closing %s: %w", c.name, err))
		}
		n.status.Step()
	}
	return errors.Join(errs...)
}

// lateTime is how much longer a close whose context has ended may take before it is abandoned.
const lateTime = 500 * time.Millisecond

// waitFor waits for a close, until a little after the end of ctx.
func waitFor(ctx context.Context, closed <-chan error, step *atomic.Value) error {
	select {
	case err := <-closed:
		return err
	case <-ctx.Done():
	}
	late := time.NewTimer(lateTime)
	defer late.Stop()
	select {
	case err := <-closed:
		return err
	case <-late.C:
		return fmt.Errorf("node: closing %s takes too long: %w", step.Load(), context.Cause(ctx))
	}
}
