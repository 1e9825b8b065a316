package etcdmember

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
)

// Etcd is the embedded etcd as one node uses it, whether or not the node votes.
type Etcd struct {
	*quorum.Client

	member *member
	// mustStart is set on a voter until its member runs.
	mustStart bool
	// started begins the work in the background. Only its first call does anything.
	started func()
}

// Host calls work and returns its error. If the node is a voter, its member runs from the first [Etcd.Await] until work has
// returned, and a failure of the member cancels work's context.
func Host(ctx context.Context, o Options, work func(context.Context, *Etcd) error) error {
	m, isVoter := newMember(o)
	defer m.close()
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	var failure error
	supervise := sync.OnceFunc(func() {
		background.Go(func() { m.registerCertificates(ctx) })
		if !isVoter {
			return
		}
		background.Go(func() { m.whileOpen(ctx, m.maintain) })
		background.Go(func() { m.whileOpen(ctx, m.followRecords) })
		background.Go(func() {
			failure = m.awaitFailure(ctx)
			cancel()
		})
	})
	err := work(ctx, &Etcd{Client: o.Quorum, member: m, mustStart: isVoter, started: supervise})
	cancel()
	background.Wait()
	if m.clients != nil && failure == nil {
		m.whileOpen(context.WithoutCancel(ctx), func(ctx context.Context) {
			_ = m.saveProgress(ctx) // the earlier copy stays, as after a crash
		})
	}
	return errors.Join(failure, err)
}

// Await starts the node's member, unless it has none or that runs, and returns once etcd has a quorum. It waits as long as ctx
// allows, and tells waiting what for. Calls must not overlap, and none may follow a failed start.
func (e *Etcd) Await(ctx context.Context, waiting func(reason string)) error {
	e.member.waiting = waiting
	if !e.mustStart {
		if err := e.member.awaitQuorum(ctx); err != nil {
			return err
		}
	} else if err := e.member.start(ctx); err != nil {
		return fmt.Errorf("embedded etcd: %v", err) // not wrapped: callers would blame the data directory or a listener of the node
	}
	e.mustStart = false
	e.started()
	return nil
}

// Run is like [Host], but calls work only once etcd has a quorum. It returns nil if ctx ends before that.
func Run(ctx context.Context, o Options, work func(context.Context) error) error {
	return Host(ctx, o, func(ctx context.Context, e *Etcd) error {
		err := e.Await(ctx, func(string) {})
		switch {
		case err == nil:
			return work(ctx)
		case ctx.Err() != nil:
			return nil
		}
		return err
	})
}
