package readlease

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Nodes of different releases rely on each other's leaseTime and expiryWait, so neither is a setting.
const (
	leaseTime  = 450 * time.Millisecond
	expiryWait = 500 * time.Millisecond // for another node's lease

	renewInterval = leaseTime / 3
	// checkTimeout is how long a read waits for the metadata store. It outlasts an election of etcd.
	checkTimeout = 3 * time.Second
)

// ErrExpired says that a node has no lease and cannot renew it. It matches [meta.ErrUnavailable].
var ErrExpired error = expiredError{}

type expiredError struct{}

func (expiredError) Error() string {
	return "this node cannot reach etcd, so its rows may be out of date; try again, on another node if you can"
}

func (expiredError) Unwrap() error { return meta.ErrUnavailable }

// Log is the part of [meta.Log] that a lease uses.
type Log interface {
	View() *meta.State
	Changes() <-chan struct{}
	CatchUp(context.Context) error
	WaitApplied(ctx context.Context, index uint64) (*meta.State, error)
}

// Lease is the read lease of one process. It is safe for concurrent use. A server that is alone has a nil Lease, whose Check and
// Announce do nothing.
type Lease struct {
	log  Log
	node int32
	ask  AskFunc

	epoch   atomic.Uint64             // of this process's registration as a broker; 0 while it may not hold a lease
	renewed atomic.Pointer[time.Time] // when a successful renewal began

	mu sync.Mutex
	// observed is the last state whose brokers were looked at.
	observed *meta.State
	// departedUntil is when the leases of the processes that are no longer active have expired.
	departedUntil time.Time
	announced     uint64        // the highest index that all holders of a lease have
	round         chan struct{} // closed when the running announcement ends; nil if none runs
}

// New returns the lease of a node. It is held between [Lease.Begin] and [Lease.End], as long as [Lease.Run] renews it.
func New(log Log, node int32, ask AskFunc) *Lease {
	l := &Lease{log: log, node: node, ask: ask}
	l.observe()
	return l
}

// Begin lets the process hold the lease while it is active under a broker epoch.
func (l *Lease) Begin(epoch uint64) { l.epoch.Store(epoch) }

// End gives the lease up. A process must do that before it declares itself stopping, since nobody waits for it from then on.
func (l *Lease) End() { l.epoch.Store(0) }

// Run renews the lease while the cluster has tables, until life ends.
func (l *Lease) Run(life context.Context) {
	tick := time.NewTicker(renewInterval)
	defer tick.Stop()
	for {
		changed := l.log.Changes()
		view := l.observe()
		select {
		case <-changed:
		case <-tick.C:
			if view.TableCount() > 0 {
				ctx, cancel := context.WithTimeout(life, leaseTime)
				_ = l.renew(ctx) // reads report the failure
				cancel()
			}
		case <-life.Done():
			return
		}
	}
}

func (l *Lease) renew(ctx context.Context) error {
	began := time.Now()
	if err := l.log.CatchUp(ctx); err != nil {
		return err
	}
	l.observe()
	l.renewed.Store(&began) // replacing a later time only shortens the lease
	return nil
}

// isFresh asks both clocks: the monotonic one stops while a machine is suspended, and the wall clock can be set back.
func (l *Lease) isFresh() bool {
	renewed := l.renewed.Load()
	if renewed == nil {
		return false
	}
	now := time.Now()
	return max(now.Sub(*renewed), now.Round(0).Sub(renewed.Round(0))) < leaseTime
}

// isHeld looks at the time first, so that the state is no older than the renewal.
func (l *Lease) isHeld() bool {
	if !l.isFresh() {
		return false
	}
	b, known := l.log.View().Broker(l.node)
	return known && b.State == meta.BrokerActive && b.Epoch == l.epoch.Load()
}

// Check returns nil once this node's metadata has every change that any node had announced before the call. With a lease it does not
// wait. Without one it reads the metadata log, and fails with [ErrExpired] or the error of ctx.
func (l *Lease) Check(ctx context.Context) error {
	if l == nil || l.isHeld() {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for {
		err := l.renew(wait)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case wait.Err() == nil && !errors.Is(err, meta.ErrUnavailable):
			return fmt.Errorf("%w: %w", ErrExpired, err)
		}
		if backoff.Sleep(wait, renewInterval) != nil {
			return ErrExpired
		}
	}
}
