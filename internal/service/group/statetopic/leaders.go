package statetopic

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
)

const (
	// metadataPatience is how long the metadata may take to answer before checks write instead.
	metadataPatience = 200 * time.Millisecond
	metadataTimeout  = 3 * time.Second
	metadataRetry    = 100 * time.Millisecond
	// checkTimeout outlasts an election of etcd together with the removal of a dead follower.
	checkTimeout = 15 * time.Second
)

// Metadata is the part of [meta.Log] that [Leaders] uses.
type Metadata interface {
	View() *meta.State
	CatchUp(context.Context) error
}

// Leaders checks that this node still leads a partition, before it answers from memory. A node that was paused or cut off does not
// know yet that it was replaced. It is safe for concurrent use.
//
// Every change of leader is in the metadata log before the new leader serves. So a check reads that log to its end, and concurrent
// checks share the next read. Groups on disk topics must go on while etcd is away, so a check that gets no answer also makes a write
// that a replaced leader cannot complete. Neither way relies on a clock.
type Leaders struct {
	Cluster
	Meta Metadata

	mu           sync.Mutex
	next         chan struct{} // closed after a read that has not begun yet; nil if no check waits for one
	readingSince time.Time     // of the running read, with its retries; zero if none runs
}

// Check begins a check and does not block. wait returns nil if no other node had taken the log over before the call, and else an
// error that matches partition.ErrNotLeader, unless ctx ends. wait is nil outside a cluster, and if l is nil.
//
// write must begin something that succeeds only if no later leader has served. wait calls it at most once.
func (l *Leaders) Check(log *partition.Log, epoch int32, write func(context.Context) (runner.Pending, error)) (wait func(context.Context) error) {
	if l == nil || !l.Meta.View().Clustered() {
		return nil
	}
	caughtUp, writeAt := l.requestRead()
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeoutCause(ctx, checkTimeout, fmt.Errorf("%w: neither etcd nor a write has confirmed it", partition.ErrNotLeader))
		defer cancel()
		overdue := time.NewTimer(time.Until(writeAt))
		defer overdue.Stop()
		var pending runner.Pending
		var written <-chan struct{}
		for {
			select {
			case <-caughtUp:
				return l.checkLeads(log, epoch)
			case <-overdue.C:
				var err error
				pending, err = write(ctx)
				if err == nil { // else the metadata may still answer
					written = pending.Done()
				}
			case <-written:
				if pending.Err() == nil {
					return nil
				}
				written = nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

func (l *Leaders) checkLeads(log *partition.Log, epoch int32) error {
	current, currentEpoch, err := l.Lead(log.Topic(), log.Index())
	if err != nil || current != log || currentEpoch != epoch {
		return partition.ErrNotLeader
	}
	return nil
}

// requestRead returns a channel that is closed once this node has the metadata as of the call, and when that is overdue.
func (l *Leaders) requestRead() (caughtUp <-chan struct{}, overdue time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next = make(chan struct{})
	}
	if l.readingSince.IsZero() {
		l.readingSince = time.Now()
		l.Env.Go(l.readWhileWanted)
	}
	return l.next, l.readingSince.Add(metadataPatience)
}

func (l *Leaders) readWhileWanted() {
	for caughtUp := l.takeNext(); caughtUp != nil; caughtUp = l.takeNext() {
		for l.catchUp() != nil {
			if backoff.Sleep(l.Env.Life, metadataRetry) != nil {
				return
			}
		}
		close(caughtUp)
	}
}

func (l *Leaders) catchUp() error {
	ctx, cancel := context.WithTimeout(l.Env.Life, metadataTimeout)
	defer cancel()
	return l.Meta.CatchUp(ctx)
}

// takeNext returns the channel of the checks that wait, or nil, after which the next check starts another goroutine.
func (l *Leaders) takeNext() chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.next
	l.next = nil
	l.readingSince = time.Now()
	if next == nil {
		l.readingSince = time.Time{}
	}
	return next
}
