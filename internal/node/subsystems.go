package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/service/cluster/controller"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicadmin"
)

// lockData locks the data directory and reads its identity and the names of its partitions.
func (n *baseStage) lockData(ctx context.Context) (*datadir.Dir, error) {
	c := n.config
	data, err := datadir.Lock(datadir.Options{
		FS: c.FS, Path: c.DataDir, NodeID: c.NodeID, Log: c.Log, Now: c.Now, Quarantined: n.env.Metrics.FilesSetAside.Inc,
	})
	if err != nil {
		return nil, err
	}
	n.undo("the data directory", func(context.Context) error { return data.Close() })
	if err := data.ReadIdentity(c.ClusterID, c.MetaStore.URL == ""); err != nil {
		return nil, err
	}
	return data, data.Scan(ctx, c.RecoveryThreads)
}

func (n *adminStage) openData(ctx context.Context) (err error) {
	if n.data, err = n.lockData(ctx); err != nil {
		return err
	}
	return n.data.LoadCheckpoints()
}

func (n *storageStage) openStreams(ctx context.Context) (err error) {
	c := n.config.StreamHost()
	if n.cluster != nil {
		c.CheckStore, c.FailoverCheck = n.cluster.CheckStore, controller.Tick
		c.SessionTimeout = n.config.Cluster.SessionTimeout
	}
	if n.streams, err = serverstore.OpenHost(ctx, n.env, n.meta, n.member, c); err != nil {
		return err
	}
	n.undo("streams", n.streams.Close)
	n.isStoreOnDisk = serverstore.SharesDisk(c)
	n.status.warn(n.streams.Warnings)
	return nil
}

func (n *partitionStage) openPartitions(ctx context.Context) error {
	c := n.config
	n.backlogs = n.newBacklogGuard()
	n.partitions = hosting.New(hosting.Options{
		Env: n.env, Data: n.data, Inventory: n.inventory, Meta: n.meta, Member: n.member, Catalog: n.catalog, Progress: n.status, Tier: n.tier,
		LogSettings: c.LogSettings, JournalFrom: c.JournalFrom, Mirror: n.watchMirror, Holds: n.holds().OfPartition,
		TailBytes: n.memory.Bytes(memplan.Tails), TailsAtOnce: c.TailsAtOnce,
		Outdated: n.cluster != nil && n.cluster.Outdated(), Admit: n.backlogs.AdmitRecords,
	})
	n.undo("partitions", n.partitions.Close)
	n.undo("work in the background", n.env.Stop)
	n.status.overview.Add(func(o *admin.Overview) { o.Disk, o.Topics = n.partitions.Overview() })
	n.status.warn(n.partitions.Warnings)
	n.watchMemory()
	n.status.readiness.Add(func(r *admin.Readiness) { r.Failed = n.partitions.Failed() })
	if err := n.partitions.Open(ctx); err != nil {
		return err
	}
	n.status.warn(n.backlogs.Warnings)
	observe.Holds(n.env.Reg, n.backlogs.States)
	n.partitionLoop = n.reconciler.Add("partitions", n.partitions.Reconcile)
	var propagate func(context.Context)
	if n.cluster != nil {
		propagate = n.cluster.Propagate
	}
	n.topics = topicadmin.New(topicadmin.Options{
		Env: n.env, Meta: n.meta, Catalog: n.catalog, Partitions: n.partitions, MaxPartitions: c.MaxPartitions, Propagate: propagate,
	})
	return nil
}
