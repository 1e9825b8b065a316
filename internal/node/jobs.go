package node

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/job/capture"
	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/reconcile"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// newTableJobs makes the services of rebuilds, ingestions, captures, views and SQL. Each adds its hooks to those below it,
// and a purge names their copies in this order.
func (n *jobStage) newTableJobs() {
	c := n.config
	env := tablejob.Env{
		NodeID: c.NodeID, Meta: n.meta, Catalog: n.tables, Tables: n.tableService, Identities: n.security, Prepare: n.prepareTables, Now: c.Now, Log: n.log,
	}
	sortDir := ""
	if datadir.OnHost(c.FS, c.DataDir) {
		sortDir = filepath.Join(c.DataDir, datadir.SortDir)
	}
	n.rebuilds = rebuild.New(rebuild.Options{
		Env: env, MemoryBytes: n.memory.Bytes(memplan.Rebuilds), Pool: n.memory.Pool(), Store: n.streams.RetryingBucket, SortDir: sortDir,
		MayExpire: n.clock.MayExpire, IsHeld: n.holds().jobs.KeepsReplaced, Recovery: n.streams, Disk: n.storeDisk(),
		Grace: cmp.Or(c.Streams.GCGrace, stream.DefaultConfig().GCGrace),
	})
	n.ingestions = ingest.New(ingest.Options{
		Env: env, Rebuilds: n.rebuilds, Schemas: n.schemas.Restricted(registryapi.Sees), MemoryBytes: n.memory.Bytes(memplan.Ingestion),
		TopicConfig: n.catalog.Resolve, DialKafka: n.mirrors.local.Dial, SaveCatalog: n.streams.SaveCatalog, MirrorLag: n.mirrors.host.TopicLag,
		Originals: n.security.Originals(),
	})
	n.topics.BeforeDeletion.Add(n.ingestions.SealTopics)
	n.undo("the lifting of seals", n.reconciler.Add("the seals of topics", n.ingestions.LiftSeals()).Stop)
	n.undo("the searches of _rest", n.ingestions.Reads.Close)
	n.captures = capture.New(capture.Options{Env: env, Rebuilds: n.rebuilds, Keys: n.sealingKeys(), SortDir: sortDir})
	n.sqlWorkers = n.newSQLWorkers()
	workers := n.sqlWorkers
	if workers == nil {
		workers = n.forwardingPool(n.takesRemoteSQL())
	}
	names := sqlwrite.NewUnfinishedNames(c.NodeID)
	n.views = view.New(view.Options{Env: env, Rebuilds: n.rebuilds, Captures: n.captures, SQL: workers, UnfinishedName: names.New})
	n.newSQL(workers, names)
}

// storeDisk returns nil unless the store is on the data directory's disk.
func (n *jobStage) storeDisk() *rebuild.Disk {
	check := n.checkStoreSpace()
	if check == nil {
		return nil
	}
	return &rebuild.Disk{
		ReserveBytes: n.partitions.Disk().Reserve, Check: func(bytes int64) error { return check(0, bytes) }, EraseGarbage: n.tablets.EraseGarbage,
	}
}

// runJobs keeps the workers of a kind of job in step with the metadata, until the node closes.
func (n *metaStage) runJobs(name string, follow reconcile.Func, closeWorkers func(context.Context) error) {
	n.undo(name, closeWorkers)
	n.undo("the reconciler of "+name, n.reconciler.Add(name, follow).Stop)
}

// listJobs makes the list of all kinds of job.
func (n *jobStage) listJobs() {
	rightsNames := func(view *meta.State, t *meta.Table) []string {
		if tablecatalog.IsTopic(t.Name) {
			return nil
		}
		return n.tables.RightsNamesAsOf(view, t)
	}
	tables := jobs.Tables{Offline: n.tablets.Offline, LacksStore: n.streams.IsUnreachable, RightsNames: rightsNames, Upstream: n.tableService.Feeds.Upstream}
	tables.Maintenance = n.env.Failures
	n.jobs = jobs.NewLister(n.config.NodeID, n.meta, n.peers.At, tables,
		n.ingestions.Host.Jobs(), n.captures.Jobs(), n.views.Host.Jobs(), n.rebuilds.Jobs(), n.mirrors.host.Jobs(), n.moves.Jobs(), n.lakes.Jobs(),
		n.sql.Writes().Jobs())
	observe.Jobs(n.env.Reg, n.jobs.Count)
}

// propagate waits until the other nodes, if there are any, have applied this node's metadata.
func (n *metaStage) propagate(ctx context.Context) {
	if n.cluster != nil {
		n.cluster.Propagate(ctx)
	}
}
