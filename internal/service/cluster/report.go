package cluster

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

const (
	// reportPause keeps a stream of changes from costing an entry of every node each.
	reportPause    = 500 * time.Millisecond
	reportInterval = time.Second
	reportTimeout  = 2 * time.Second
)

// reportRegularly keeps what the metadata says about this node current, until the node's life ends.
func (m *Broker) reportRegularly() {
	life := m.o.Env.Life
	for life.Err() == nil {
		changed := m.o.Meta.Changes()
		if !m.caughtUp.Load() {
			m.Behind()
		}
		m.report(life)
		_ = backoff.Sleep(life, reportPause) // the loop's condition checks
		select {
		case <-changed:
		case <-time.After(reportInterval):
		case <-life.Done():
		}
	}
}

// report stores the node's state, position, offline buckets and abilities. What fails is tried again by the next call.
func (m *Broker) report(ctx context.Context) {
	if m.o.Member.Err() != nil || m.o.Member.Regaining() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	view := m.o.Meta.View()
	err := errors.Join(
		m.unfence(ctx, view), m.keepPosition(ctx, view), m.reportOfflineBuckets(ctx, view), m.reportAbilities(ctx, view, m.o.Member.Epoch()),
	)
	if err != nil {
		m.o.Env.Log.Debug("the node cannot update its state in the metadata", "error", err)
	}
}

func (m *Broker) reportAbilities(ctx context.Context, view *meta.State, nodeEpoch int64) error {
	report := placement.AbilityReport{Abilities: m.parts.Abilities(), BrokerEpoch: m.epoch}
	if m.epoch == 0 {
		report.NodeEpoch = nodeEpoch
	}
	_, err := m.o.Meta.Propose(ctx, report.Commands(view, m.o.Env.NodeID)...)
	return err
}

func offlineBucketsKey(node int32) string {
	return "cluster/offline-buckets/" + strconv.Itoa(int(node))
}

// reportedOffline returns how many of its buckets a node has failed or is slow to open, which no other node can see for itself.
func reportedOffline(view *meta.State, node int32) int {
	stored, _ := view.Get(offlineBucketsKey(node))
	count, _ := strconv.Atoi(string(stored.Value)) // absent is 0
	return count
}

func (m *Broker) reportOfflineBuckets(ctx context.Context, view *meta.State) error {
	self, count := m.o.Env.NodeID, m.parts.OfflineBuckets()
	if count == reportedOffline(view, self) {
		return nil
	}
	_, err := m.o.Meta.Do(ctx, meta.PutKv{Key: offlineBucketsKey(self), Value: []byte(strconv.Itoa(count))})
	return err
}

// replicaCounts are the node's replicas that are not in sync, apart from those that a reassignment is adding.
type replicaCounts struct{ behind, leaderless int }

func (m *Member) replicas(view *meta.State) (counts replicaCounts) {
	self := m.o.Env.NodeID
	for t := range view.WritableTopics() {
		for _, a := range t.Assignments() {
			switch {
			case !slices.Contains(a.Replicas, self), slices.Contains(a.Adding, self), placement.Electable(view, a, self):
			case view.Leader(a) < 0:
				counts.leaderless++
			default:
				counts.behind++
			}
		}
	}
	return counts
}

// Behind returns how many of the node's replicas have a leader and are not in sync with it, and whether there have been some
// ever since the node joined. Offline partitions do not count, or one would make all nodes that hold it unready.
func (m *Member) Behind() (replicas int, sinceStart bool) {
	replicas = m.replicas(m.o.Meta.View()).behind
	if replicas == 0 {
		m.caughtUp.Store(true)
	}
	return replicas, !m.caughtUp.Load()
}
