package node

import (
	"context"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/job/lake/lakehost"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// newLakeCache makes lakes readable for the tablets.
func (n *storageStage) newLakeCache() *lakehost.Cache {
	c := n.config
	options := lakehost.Options{
		NodeID: c.NodeID, Meta: n.meta, Catalog: n.tables, Standalone: !n.clustered, Store: n.streams.RetryingBucket,
		Location: func() (string, error) { return serverstore.Location(c.StreamHost()) },
		Memory:   n.memory.Bytes(memplan.LakeRounds), Pool: n.memory.Pool(), IndexBytes: n.memory.Bytes(memplan.LakeIndex), Now: c.Now, Log: n.log,
		ReadBytes: n.memory.Bytes(memplan.LakeReads), ManifestBytes: n.memory.Bytes(memplan.LakeManifests),
		FileListBytes: n.memory.Bytes(memplan.LakeFiles),
		Policy:        laketable.Policy{SnapshotRetention: c.Tables.LakeSnapshotRetention, Grace: c.Streams.GCGrace, MayExpire: n.clock.MayExpire},
	}
	options.Hold = n.holds().OfBucket
	options.ViewHold = n.holds().jobs.OfRemovedRows
	options.Published = c.Tables.LakeCatalog != ""
	if datadir.OnHost(c.FS, c.DataDir) {
		options.IndexDir = filepath.Join(c.DataDir, datadir.LakeIndexDir)
		options.SortDir = filepath.Join(c.DataDir, datadir.SortDir)
	}
	return lakehost.NewCache(options)
}

// newLakes is for the constructor of the table service.
func (n *tableStage) newLakes(buckets *tableservice.Buckets) tableservice.Lake {
	n.lakes = lakehost.New(n.lakeCache, n.tablets, buckets)
	n.undo("lakes", n.lakes.Close)
	observe.Lakes(n.env.Reg, n.lakes.States)
	return n.lakes
}

// startLakes starts the rounds of the lakes that this node owns. They end before the listeners and tablets that they use.
func (n *listenerStage) startLakes(context.Context) error {
	n.runJobs("lakes", n.lakes.Reconcile, n.lakes.Close)
	return nil
}
