package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/placement/jobs"
	"github.com/tidemark-io/tidemark/internal/placement/reconcile"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/observe"
)

// runJobs keeps the workers of a kind of job in step with the metadata, until the node closes.
func (n *Node) runJobs(name string, follow reconcile.Func, closeWorkers func(context.Context) error) {
	n.undo(name, closeWorkers)
	n.undo("the reconciler of "+name, n.reconciler.Add(name, follow).Stop)
}

// listJobs gives the list of jobs its kinds, which are all open by now.
func (n *Node) listJobs(context.Context) error {
	rightsNames := func(name string) []string {
		if tablecatalog.IsTopic(name) {
			return nil
		}
		return n.tables.RightsNames(name)
	}
	tables := jobs.Tables{Offline: n.tablets.Offline, RightsNames: rightsNames}
	n.jobs.Open(tables, n.ingestions.Jobs(), n.captures.Jobs(), n.views.Jobs(), n.rebuilds.Jobs(), n.mirrors.host.Jobs(), n.moves.Jobs(), n.lakes.Jobs())
	observe.Jobs(n.env.Reg, n.jobs.Count)
	return nil
}

// propagate waits until the other nodes, if there are any, have applied this node's metadata.
func (n *Node) propagate(ctx context.Context) {
	if n.cluster != nil {
		n.cluster.Propagate(ctx)
	}
}
