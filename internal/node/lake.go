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
)

// openLakes makes lakes readable, for the tablets and the table service.
func (n *Node) openLakes() {
	c := n.config
	options := lakehost.Options{
		NodeID: c.NodeID, Meta: n.meta, Catalog: n.tables, Standalone: !n.clustered, Store: n.streams.RetryingBucket,
		Location: func() (string, error) { return serverstore.Location(c.StreamHost()) },
		Memory:   n.memory.Bytes(memplan.LakeRounds), Pool: n.memory.Pool(), IndexBytes: n.memory.Bytes(memplan.LakeIndex), Now: c.Now, Log: n.log,
		ReadBytes: n.memory.Bytes(memplan.LakeReads), ManifestBytes: n.memory.Bytes(memplan.LakeManifests),
		FileListBytes: n.memory.Bytes(memplan.LakeFiles),
		Policy:        laketable.Policy{SnapshotRetention: c.Tables.LakeSnapshotRetention, Grace: c.Streams.GCGrace, MayExpire: n.clock.MayExpire},
	}
	options.Published = c.Tables.LakeCatalog != ""
	if datadir.OnHost(c.FS, c.DataDir) {
		options.IndexDir = filepath.Join(c.DataDir, datadir.LakeIndexDir)
		options.SortDir = filepath.Join(c.DataDir, datadir.SortDir)
	}
	n.lakes = lakehost.New(options)
	n.undo("lakes", n.lakes.Close)
	n.tables.CheckLakesWith(n.lakes.CheckTable)
	n.tables.RenumberLakesWith(n.lakes)
	observe.Lakes(n.env.Reg, n.lakes.States)
}

// startLakes starts the rounds of the lakes that this node owns. They end before the listeners and tablets that they use.
func (n *Node) startLakes(context.Context) error {
	n.runJobs("lakes", n.lakes.Reconcile, n.lakes.Close)
	return nil
}
