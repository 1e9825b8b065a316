// Package replication copies partitions between nodes. As a follower a node fetches from each leader with Kafka's Fetch
// request; as a leader it stores changes of the in-sync sets in the metadata log.
//
// Each follower's connection owns one buffer outside the heap, which it reuses.
package replication

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/lazymem"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

const (
	// reviewInterval is how often lagging followers and failed logs are looked for.
	reviewInterval = 500 * time.Millisecond
	// batchDelay lets the wake-ups of many partitions share one pass.
	batchDelay     = 5 * time.Millisecond
	proposeTimeout = 5 * time.Second
)

// Options are the dependencies and settings of replication.
type Options struct {
	Env        *service.Env
	Meta       *meta.Log
	Catalog    *topicview.Catalog
	Partitions *hosting.Set
	Peers      *peer.Client
	Metrics    observe.Replication
	// BrokerEpoch is the broker epoch of this process.
	BrokerEpoch uint64
	// MaxLag is how long a follower may be behind before it leaves the in-sync set.
	MaxLag time.Duration
}

// source identifies a fetcher. Replicas that catch up have their own, so that their large, paced or throttled responses do not delay
// those in sync.
type source struct {
	leader   int32
	isInSync bool
	rate     int64 // bytes a second; 0 is unlimited
}

type manager struct {
	o        Options
	fetchers map[source]*fetcher
	buffers  *lazymem.Pool // of the fetchers' responses
	taken    chan struct{} // holds a token when a fetcher has taken other partitions
	throttle backoff.Pacer // of all throttled fetchers; a change of the rate cancels their waits
}

// Run replicates until the node's life ends.
func Run(o Options) {
	m := &manager{o: o, fetchers: map[source]*fetcher{}, buffers: lazymem.New(0), taken: make(chan struct{}, 1)}
	life := o.Env.Life
	for tick := time.Tick(reviewInterval); life.Err() == nil; _ = backoff.Sleep(life, batchDelay) {
		changed := o.Meta.Changes()
		if err := m.review(); err != nil && life.Err() == nil {
			o.Env.Log.Warn("in-sync replicas cannot be updated; retrying", "error", err)
		}
		select {
		case <-changed:
		case <-o.Partitions.ReplicasChanged():
		case <-m.taken:
		case <-tick:
		case <-life.Done():
		}
	}
}

func (m *manager) wake() {
	select {
	case m.taken <- struct{}{}:
	default:
	}
}

// review visits every local replica once.
func (m *manager) review() error {
	ctx, cancel := context.WithTimeout(m.o.Env.Life, proposeTimeout)
	defer cancel()
	view, self := m.o.Meta.View(), m.o.Env.NodeID
	followed := map[source]assignment{}
	var changes placement.Changes
	for t := range view.WritableTopics() {
		for i, a := range t.Assignments() {
			if !slices.Contains(a.Replicas, self) {
				continue
			}
			l, err := m.o.Partitions.Replica(t.ID, i)
			if err == nil {
				err = l.Failed()
			}
			next, changed := a, false
			switch leader := view.Leader(a); {
			case errors.Is(err, partition.ErrStorage) && len(placement.Candidates(a)) > 1,
				err == nil && l.Replica().WriteFailed() && slices.Contains(a.InSync, self) && placement.Successor(view, a, self) >= 0:
				next, changed = placement.WithLoss(a, self, placement.CertainLoss)
			case err != nil || l.Offsets().LeaderEpoch != t.LeaderEpoch(i):
			case leader == self:
				next, changed = m.reviewInSync(view, l, a, m.o.Catalog.MinInSync(view, t))
			case leader >= 0:
				if l.Replica().LacksCommitted() {
					next, changed = placement.WithLoss(a, self, placement.CertainLoss)
				}
				from := source{leader: leader, isInSync: slices.Contains(a.InSync, self), rate: m.rate(view, t, i, a)}
				if followed[from] == nil {
					followed[from] = assignment{}
				}
				followed[from][backend.PartitionID{Topic: t.ID, Index: i}] = term{l, t.LeaderEpoch(i)}
			default:
				at, err := l.Replica().Position(ctx)
				if err == nil && at.LastEpoch > t.LeaderEpoch(i) { // the metadata is older than the log
					changes.AddEpoch(t.ID, i, a, placement.EpochsBehind(t.LeaderEpoch(i), at.LastEpoch))
				} else if err == nil {
					next, changed = placement.WithLogEnd(a, meta.LogEnd{
						Node: self, BrokerEpoch: m.o.BrokerEpoch, LeaderEpoch: at.LastEpoch, Offset: at.LogEnd,
					})
				}
			}
			if changed {
				changes.Add(t.ID, i, next)
			}
		}
	}
	m.follow(followed)
	_, err := m.o.Meta.Propose(ctx, changes.Commands()...)
	return err
}

func (m *manager) reviewInSync(view *meta.State, l *partition.Log, a meta.Assignment, minInSync int) (meta.Assignment, bool) {
	inSync := l.Replica().ProposeInSync(placement.Review(view, a, time.Now(), m.o.MaxLag))
	if inSync == nil {
		if next, changed := placement.WithoutEligible(a, minInSync); changed {
			return next, true
		}
		return withOffsets(a, l.Replica())
	}
	level := slog.LevelDebug
	for _, node := range a.Replicas {
		switch was, is := slices.Contains(a.InSync, node), slices.Contains(inSync, node); {
		case is && !was:
			m.o.Metrics.Expands.Inc()
		case was && !is:
			m.o.Metrics.Shrinks.Inc()
			if placement.Electable(view, a, node) { // it runs, so nothing else reports the problem
				level = slog.LevelWarn
			}
		}
	}
	m.o.Env.Log.Log(m.o.Env.Life, level, "changing the in-sync replicas", "partition", l.String(), "from", a.InSync, "to", inSync)
	return placement.WithInSync(view, a, inSync, minInSync), true
}

// withOffsets adds to the assignment what the leader has to leave for its successors.
func withOffsets(a meta.Assignment, leader *partition.Replica) (next meta.Assignment, changed bool) {
	if watermark := leader.ProposeWatermark(a.Version); watermark != nil {
		a = placement.WithWatermark(a, watermark)
		changed = true
	}
	if d, isWanted := leader.ProposeDeletion(); isWanted {
		a = placement.WithDeletion(a, d.Below, d.LeaderEpoch)
		changed = true
	}
	return a, changed
}

// handOver returns the partitions that are moving to a running fetcher of the same leader, and adds them to those of their former
// fetcher. That goes on copying them until the other's request has been answered, which would otherwise have to be cut off.
func (m *manager) handOver(followed map[source]assignment) (moving assignment) {
	moving = assignment{}
	former := map[backend.PartitionID]source{}
	for from, f := range m.fetchers {
		for to, next := range m.fetchers {
			if to == from || to.leader != from.leader {
				continue
			}
			for id, t := range f.assigned { // which only this goroutine writes
				if followed[to][id] == t && !next.hasTaken(id, t) {
					moving[id], former[id] = t, from
				}
			}
		}
	}
	for id, from := range former {
		if followed[from] == nil {
			followed[from] = assignment{}
		}
		followed[from][id] = moving[id]
	}
	return moving
}

// follow starts, updates and stops fetchers.
func (m *manager) follow(followed map[source]assignment) {
	moving := m.handOver(followed)
	for from, f := range m.fetchers {
		if followed[from] == nil {
			f.stop()
			delete(m.fetchers, from)
		}
	}
	for from, partitions := range followed {
		if f := m.fetchers[from]; f != nil {
			f.assign(partitions, moving)
			continue
		}
		ctx, stop := context.WithCancel(m.o.Env.Life)
		f := &fetcher{manager: m, source: from, stop: stop, assigned: partitions, interrupt: func() {}}
		m.fetchers[from] = f
		m.o.Env.Go(func() { f.run(ctx) })
	}
}
