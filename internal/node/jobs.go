package node

import (
	"context"
	"path/filepath"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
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
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// newTableJobs makes the services of rebuilds, ingestions, captures and views. They call each other, so all exist before any runs.
func (n *Node) newTableJobs() {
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
		MayExpire: n.clock.MayExpire,
	})
	n.captures = capture.New(capture.Options{Env: env, Rebuilds: n.rebuilds, Keys: n.sealingKeys(), SortDir: sortDir})
	n.views = view.New(view.Options{Env: env, Rebuilds: n.rebuilds, Captures: n.captures})
	env.Prepare = n.prepareTables
	n.ingestions = ingest.New(ingest.Options{
		Env: env, Rebuilds: n.rebuilds, Schemas: n.schemas.Restricted(registryapi.Sees), MemoryBytes: n.memory.Bytes(memplan.Ingestion),
		TopicConfig: n.catalog.Resolve, DialKafka: n.mirrors.local.Dial, SaveCatalog: n.streams.SaveCatalog, MirrorLag: n.mirrors.host.TopicLag,
	})
	n.rebuilds.Connect(map[rebuild.Kind]rebuild.Filler{rebuild.Capture: n.captures, rebuild.View: n.views.Refills, rebuild.Ingestion: n.ingestions.Refills})
	n.tableService.DDL.CheckRenamesWith(n.captures.CheckRename)
	n.tableService.Purges.ConnectJobs(tableservice.JobPlaces{
		EraseRebuilds: n.rebuilds.Erase, EraseIngestionErrors: n.ingestions.Purges.EraseLastErrors,
		Copies: []tableservice.CopyFinder{n.ingestions.Purges.Copies, n.captures.Copies},
	})
	n.tableService.DDL.CheckAlterationsWith(n.rebuilds.CheckAlteration)
	n.tableService.DDL.BeforeColumnRemoval(n.ingestions.Waits.AwaitSavedProgress)
	n.tableService.Plans.GetCaptureOffsetsWith(n.views.Reads.Offsets)
	n.tableService.ConnectViews(n.views.Dependents)
	n.tableService.DDL.BeforePartitionDrop(n.views.Dependents.BeforePartitionDrop)
	n.tableService.Feeds.Connect(n.ingestions.Reads.Feeds, n.captures.Feeds, n.views.Reads.Feeds)
}

// runJobs keeps the workers of a kind of job in step with the metadata, until the node closes.
func (n *Node) runJobs(name string, follow reconcile.Func, closeWorkers func(context.Context) error) {
	n.undo(name, closeWorkers)
	n.undo("the reconciler of "+name, n.reconciler.Add(name, follow).Stop)
}

// listJobs gives the list of jobs its kinds, which are all open by now.
func (n *Node) listJobs(context.Context) error {
	rightsNames := func(view *meta.State, t *meta.Table) []string {
		if tablecatalog.IsTopic(t.Name) {
			return nil
		}
		return n.tables.RightsNamesAsOf(view, t)
	}
	tables := jobs.Tables{Offline: n.tablets.Offline, LacksStore: n.streams.IsUnreachable, RightsNames: rightsNames, Upstream: n.tableService.Feeds.Upstream}
	tables.Maintenance = n.env.Failures
	n.status.warnAnyone(n.env.Failures.Warnings)
	n.jobs.Open(tables, n.ingestions.Host.Jobs(), n.captures.Jobs(), n.views.Host.Jobs(), n.rebuilds.Jobs(), n.mirrors.host.Jobs(), n.moves.Jobs(), n.lakes.Jobs(),
		n.sql.Writes().Jobs())
	observe.Jobs(n.env.Reg, n.jobs.Count)
	return nil
}

// propagate waits until the other nodes, if there are any, have applied this node's metadata.
func (n *Node) propagate(ctx context.Context) {
	if n.cluster != nil {
		n.cluster.Propagate(ctx)
	}
}
