package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// Voters is the membership of an etcd that runs inside the nodes.
type Voters interface {
	// Await starts this node's member if it should run one, and returns once etcd has a quorum. It tells waiting what it waits for.
	Await(ctx context.Context, waiting func(reason string)) error
	// Status asks the members, within a few seconds.
	Status(ctx context.Context) clusterstatus.Quorum
	// Remove revokes a node's certificates and removes its member, and reports whether it had one.
	Remove(ctx context.Context, node int32) (bool, error)
}

// votersInterval is the pause between two looks at the voters. A scrape cannot wait for one, which takes seconds if a voter hangs.
const votersInterval = 5 * time.Second

// ObserveVoters keeps the metrics of the embedded etcd current until stop is called.
func ObserveVoters(registry prometheus.Registerer, voters Voters) (stop func()) {
	var last atomic.Pointer[observe.EtcdState]
	observe.Etcd(registry, last.Load)
	ctx, cancel := context.WithCancel(context.Background())
	var looking sync.WaitGroup
	looking.Go(func() {
		for q := voters.Status(ctx); ctx.Err() == nil; q = voters.Status(ctx) {
			last.Store(etcdState(q))
			_ = backoff.Sleep(ctx, votersInterval) // the loop's condition checks
		}
	})
	return func() {
		cancel()
		looking.Wait()
	}
}

func etcdState(q clusterstatus.Quorum) *observe.EtcdState {
	state := &observe.EtcdState{Voters: q.Size, MayFail: q.MayFail, Joining: len(q.Voters) - q.Size}
	for _, v := range q.Voters {
		if v.Answers() {
			state.Answering++
		}
		state.Alarms = max(state.Alarms, len(v.Alarms)) // each member repeats those of all
		state.DatabaseBytes = max(state.DatabaseBytes, v.Bytes)
		state.Term = max(state.Term, v.Term)
	}
	return state
}

// checkQuorumWithout refuses the removal of a node that the embedded etcd needs.
func (m *Member) checkQuorumWithout(ctx context.Context, node int32) error {
	if m.o.Voters == nil {
		return nil
	}
	if err := m.o.Voters.Status(ctx).CheckRemove(node); err != nil {
		return fmt.Errorf("%w: %w", partition.ErrInvalidArgument, err)
	}
	return nil
}

// removeVoter reports whether the node had a member in an embedded etcd.
func (m *Member) removeVoter(ctx context.Context, node int32) (bool, error) {
	if m.o.Voters == nil {
		return false, nil
	}
	removed, err := m.o.Voters.Remove(ctx, node)
	if err != nil {
		return false, fmt.Errorf("node %d may still be a voter of etcd, or have access to it; remove it again: %w", node, err)
	}
	return removed, nil
}
