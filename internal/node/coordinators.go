package node

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/group/grouphost"
	"github.com/tidemark-io/tidemark/internal/service/group/statetopic"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

func (n *topicStage) coordinatorCluster() statetopic.Cluster {
	b := n.newKafkaBackend()
	ensure := func(ctx context.Context, name string, partitions int32, settings map[string]string) error {
		return n.topics.Ensure(ctx, name, partitions, settings, b.CreateTopics)
	}
	return statetopic.Cluster{Env: n.env, Topics: b.Topics, Partition: b.Partition, Ensure: ensure, Request: n.peers.Request}
}

func (n *topicStage) openGroups(context.Context) error {
	if err := n.config.Groups.Validate(); err != nil {
		return err
	}
	n.groups = grouphost.Open(grouphost.Options{
		Cluster: n.coordinatorCluster(), Meta: n.meta, Groups: n.config.Groups, Backups: n.streams, RetainFromMs: n.mirroredUntil,
	})
	n.undo("the group coordinator", n.groups.Close)
	n.partitions.OnDelete(n.groups.Runner().TopicsDeleted)
	n.followLeadership("group shards", n.groups.Reconcile)
	observe.Groups(n.env.Reg, &n.groupDetail, n.groups.States)
	n.status.overview.Add(func(o *admin.Overview) { o.Groups = shownGroups(n.groups.States()) })
	return nil
}

func (n *topicStage) openTransactions(context.Context) error {
	lostFrom, lostAtMs := streamhost.TopicLosses(n.meta.View())
	n.txns = grouphost.OpenTxns(grouphost.TxnOptions{
		TxnConfig: n.config.Transactions, Cluster: n.coordinatorCluster(), Groups: n.groups.Runner(), Offsets: n.groups.Topic(),
		NewProducerID: n.producerIDs.Take, SyncMetadata: n.meta.CatchUp, RaiseLeaderEpoch: n.catalog.EpochRaiser(n.meta, n.config.NodeID),
		LostFrom: lostFrom, LostAtMs: lostAtMs,
	})
	n.undo("the transaction coordinator", n.txns.Close)
	n.followLeadership("transaction shards", n.txns.Reconcile)
	return nil
}

// shardCheck is how soon a shard is loaded, without a request, after its partition came online or the shard failed.
const shardCheck = 2 * time.Second

// followLeadership calls reconcile after every change of the metadata, and periodically.
func (n *metaStage) followLeadership(name string, reconcile func()) {
	loop := n.reconciler.Add(name, func(context.Context, *meta.State) error {
		reconcile()
		return nil
	})
	n.undo(name, loop.Stop)
	n.env.Go(func() {
		for tick := time.Tick(shardCheck); ; loop.Wake() {
			select {
			case <-tick:
			case <-n.env.Life.Done():
				return
			}
		}
	})
}
