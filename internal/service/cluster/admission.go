package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
	"github.com/tidemark-io/tidemark/internal/meta/readlease"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// RecordsElsewhere reports whether topics have their only copy in another data directory than the node's, and no other
// node of the cluster accounts for them.
func RecordsElsewhere(view *meta.State, node int32, data *datadir.Dir) bool {
	if topics := unplaced(view); len(topics) > 0 {
		return !slices.ContainsFunc(slices.Concat(data.Found.Partitions, data.Found.Strays), func(d datadir.FoundDir) bool {
			return topics[d.Topic] != nil
		})
	}
	b, known := view.Broker(node)
	if !known || view.BrokerCount() > 1 || b.Directory == data.Identity.DirectoryID || len(data.Found.Partitions) > 0 {
		return false
	}
	for t := range view.Topics() {
		if slices.Contains(t.Assignment(0).InSync, node) {
			return true
		}
	}
	return false
}

// unplaced returns the disk topics that were created or imported outside a cluster.
func unplaced(view *meta.State) map[meta.TopicID]*meta.Topic {
	topics := map[meta.TopicID]*meta.Topic{}
	for t := range view.Topics() {
		storage, set := t.Config("tidemark.storage")
		if (!set || storage == "disk") && len(t.Assignment(t.Partitions()-1).Replicas) == 0 {
			topics[t.ID] = t
		}
	}
	return topics
}

// Prepare updates the metadata before the node opens its partitions: the previous process no longer leads, a replaced or outdated
// data directory is no longer in sync, topics from before the cluster belong to this node, and metadata that is older than the data
// directory decides nothing about its logs. The caller has checked [RecordsElsewhere].
// The error is a [*meta.LevelError] while a node runs that can only run alone.
func Prepare(ctx context.Context, o Options) (*Member, error) {
	self := o.Env.NodeID
	if err := admitStore(ctx, o); err != nil {
		return nil, err
	}
	if err := excludeOldReleases(ctx, o.Member, o.levelWait()); err != nil {
		return nil, err
	}
	if err := o.Member.AwaitLevel(ctx, meta.LevelCluster, o.levelWait()); err != nil {
		return nil, err
	}
	if err := o.Member.Upgrade(ctx); err != nil && !errors.As(err, new(*meta.LevelError)) {
		return nil, err
	}
	onDisk, err := o.Data.LoadPosition()
	if err != nil {
		return nil, err
	}
	m := &Member{o: o, outdated: regression.Outdated(o.Meta.View(), self, onDisk.Count), disk: newDiskMonitor(o.Data.Probe)}
	m.position.Position = onDisk
	if err := m.replacePrevious(ctx); err != nil {
		return nil, err
	}
	m.lease = readlease.New(o.Meta, self, m.askToConfirm)
	o.Env.Go(func() { m.lease.Run(o.Env.Life) })
	return m, m.checkRegression(ctx)
}

// levelWait is long enough for the liveness key of a killed node to expire.
func (o Options) levelWait() time.Duration {
	return 3 * cmp.Or(o.SessionTimeout, DefaultSessionTimeout)
}

// Outdated reports whether the node started from an old copy of its data directory. None of its replicas is in sync then.
func (m *Member) Outdated() bool { return m.outdated }

// replacePrevious ends what the node's previous process was in the cluster, or places what it held outside one.
func (m *Member) replacePrevious(ctx context.Context) error {
	o := m.o
	self := o.Env.NodeID
	previous, known := o.Meta.View().Broker(self)
	if known {
		if _, err := o.Meta.Do(ctx, meta.SetBrokerState{Node: self, Epoch: previous.Epoch, State: meta.BrokerStopped}); err != nil {
			return err
		}
	}
	directory := regression.NewDirectory{Node: self, ID: o.Data.Identity.DirectoryID, BrokerEpoch: previous.Epoch}
	isNew := previous.Directory != directory.ID
	if !known { // only the directories show whether this is the node that the assignments mean
		isNew = len(o.Data.Found.Partitions) == 0
	}
	// A start that failed before it registered has reported the loss. A second report would undo a comparison that has begun since.
	isReported := directory.IsReported(o.Meta.View())
	replaced := isNew && !isReported && hasReplicas(o.Meta.View(), self)
	if replaced && known {
		o.Env.Log.Warn("the node has a new data directory: its replicas of disk topics are copied from the other nodes")
	}
	if m.outdated && hasReplicas(o.Meta.View(), self) {
		o.Env.Log.Error("the data directory is an old copy: its replicas of disk topics are set aside and copied from the other nodes; " +
			"partitions without another in-sync replica are offline until 'tidemark cluster elect --unclean'")
	}
	lost := replaced || m.outdated
	err := reconcile.Settle(ctx, o.Meta, func(view *meta.State) []meta.Command {
		var changes placement.Changes
		for t := range view.Topics() {
			for i, a := range t.Assignments() {
				if next, changed := placement.WithLoss(a, self, placement.CertainLoss); lost && changed {
					changes.Add(t.ID, i, next)
				}
			}
		}
		for _, t := range unplaced(view) {
			a := meta.Assignment{Leader: -1, Replicas: []int32{self}, InSync: []int32{self}, Wanted: 1}
			if topicview.InternalTopic(t.Name) {
				a.Wanted = DefaultReplicationFactor
			}
			for i := range t.Partitions() {
				changes.Add(t.ID, i, a)
			}
		}
		return changes.Commands()
	})
	if err == nil && replaced {
		_, err = o.Meta.Do(ctx, directory.Report())
	}
	return err
}

func hasReplicas(view *meta.State, node int32) bool {
	for t := range view.Topics() {
		for _, a := range t.Assignments() {
			if slices.Contains(a.Replicas, node) {
				return true
			}
		}
	}
	return false
}

// checkAddress catches nodes on different machines that all advertise the default loopback address.
func checkAddress(view *meta.State, self int32, address string) error {
	for b := range view.Brokers() {
		if b.ID != self && b.Alive() && b.Kafka[0] == address {
			return fmt.Errorf("node %d advertises %s too: give each node a --kafka-listen or --kafka-advertise address that the "+
				"other nodes can reach", b.ID, address)
		}
	}
	return nil
}
