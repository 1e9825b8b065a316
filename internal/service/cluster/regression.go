package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

const (
	// positionInterval is how old restored metadata or a restored disk can be without this node noticing, if no placement changed since.
	positionInterval = time.Minute
	// adoptAttempts allows for other nodes that adopt the same topics at the same time.
	adoptAttempts = 5
)

// position is the node's position as it was last recorded.
type position struct {
	sync.Mutex
	datadir.Position
	at        time.Time
	placement uint64 // placementVersion at that time
}

// checkRegression makes metadata that is older than the data directory safe to start with. The position advances last, so
// that a start which is interrupted begins again.
func (m *Member) checkRegression(ctx context.Context) error {
	o := m.o
	detected := regression.Detected(o.Meta.View(), o.Env.NodeID, m.position.Count)
	if _, err := o.Meta.Do(ctx, regression.SkipProducerIDs(o.Meta.View(), o.Env.Now(), detected)); err != nil {
		return err
	}
	if detected && !regression.IsMarked(o.Meta.View(), o.Env.NodeID) { // otherwise the tool has decided
		if err := m.suspendDeletion(ctx); err != nil {
			return err
		}
	}
	if detected {
		m.position.Regressed = true
		m.storePosition()
		if err := m.compareLogs(ctx); err != nil {
			return err
		}
	}
	return m.advancePosition(ctx)
}

// suspendDeletion keeps settings that may be outdated from deleting records. It is in force on return, since logs and tables open
// before the node next follows the metadata.
func (m *Member) suspendDeletion(ctx context.Context) error {
	for !topicview.SuspendsDeletion(m.o.Meta.View()) {
		suspend, err := topicview.SuspendDeletion(m.o.Meta.View())
		if err != nil {
			return err
		}
		if _, err := m.o.Meta.Do(ctx, suspend); err != nil {
			return err
		}
	}
	return m.o.Catalog.LoadNodeSettings(m.o.Meta.View(), m.o.Env.Log)
}

// compareLogs tells the metadata what the data directory holds, and that none of it may be led before the logs are compared.
func (m *Member) compareLogs(ctx context.Context) error {
	o := m.o
	held := heldTopics(o.Meta.View(), o.Data)
	for range adoptAttempts { // what cannot be adopted becomes a stray directory
		if _, err := o.Meta.Propose(ctx, regression.Adopt(o.Meta.View(), o.Env.NodeID, held)...); err != nil {
			return err
		}
	}
	comparison := regression.NewComparison(o.Meta.View(), o.Env.NodeID, held)
	if n := comparison.Pending(); n > 0 {
		o.Env.Log.Warn("the metadata was restored or is older than the data directory: partitions are offline until all their "+
			"replicas have started and their logs are compared", "partitions", n)
	}
	return reconcile.Settle(ctx, o.Meta, comparison.Plan)
}

func heldTopics(view *meta.State, data *datadir.Dir) map[meta.TopicID]regression.Topic {
	held := map[meta.TopicID]regression.Topic{}
	for _, dir := range data.Found.Partitions {
		if _, deleted := view.Get(datadir.DeletingKey(dir.Topic)); deleted || dir.Err != nil {
			continue
		}
		topic, ok := held[dir.Topic]
		if !ok {
			topic = adoptedTopic(dir.Name.Partition.Topic)
		}
		topic.Partitions = append(topic.Partitions, dir.Name.Partition.Index)
		held[dir.Topic] = topic
	}
	return held
}

// adoptedTopic has settings that keep every record that the lost ones might have kept.
func adoptedTopic(name string) regression.Topic {
	if topicview.InternalTopic(name) {
		return regression.Topic{Name: name, Configs: map[string]string{"cleanup.policy": "compact"}, Replicas: DefaultReplicationFactor}
	}
	return regression.Topic{Name: name, Configs: map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}, Replicas: 1}
}

// keepPosition advances the position if it is due.
func (m *Member) keepPosition(ctx context.Context, view *meta.State) error {
	m.position.Lock()
	defer m.position.Unlock()
	if m.position.Regressed && m.replicas(view) == (replicaCounts{}) {
		m.position.Regressed = false
		m.storePosition()
	}
	if placementVersion(view) == m.position.placement && time.Since(m.position.at) < positionInterval {
		return nil
	}
	return m.advancePosition(ctx)
}

// recordStop advances the position, so that the next start notices any metadata from before the stop.
func (m *Member) recordStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	m.position.Lock()
	defer m.position.Unlock()
	_ = m.advancePosition(ctx) // the last position stays, as after a crash
}

// advancePosition is called with the position locked, or before the member is shared.
func (m *Member) advancePosition(ctx context.Context) error {
	view, self := m.o.Meta.View(), m.o.Env.NodeID
	next := max(m.position.Count, regression.Position(view, self)) + 1
	if _, err := m.o.Meta.Do(ctx, regression.SetPosition(self, next)); err != nil {
		return err
	}
	m.position.Count, m.position.at, m.position.placement = next, time.Now(), placementVersion(view)
	if !m.storePosition() {
		return nil
	}
	_, err := m.o.Meta.Do(ctx, regression.Confirm(self, next))
	return err
}

// storePosition only warns of a failure: a node with a full disk must still start.
func (m *Member) storePosition() (stored bool) {
	err := m.o.Data.StorePosition(m.position.Position)
	if err != nil {
		m.o.Env.Log.Warn("the node's position in the metadata cannot be written to the data directory", "error", err)
	}
	return err == nil
}

// placementVersion changes when a broker, a topic or an assignment does.
func placementVersion(view *meta.State) uint64 {
	version := view.BrokersIndex()
	for t := range view.Topics() {
		version++
		for _, a := range t.Assignments() {
			version += uint64(a.Version)
		}
	}
	return version
}
