package node

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/grpcauth"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlforward"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

func checkSQL(c config.SQL) error {
	if c.Workers < 0 || c.Timeout < 0 || c.TotalMemory < 0 || (c.Memory != 0 && c.Memory < sqlpool.MinMemory) {
		return errors.New("SQL.Workers, SQL.TotalMemory and SQL.Timeout cannot be negative, and SQL.Memory is at least 256 MiB")
	}
	return nil
}

// takesRemoteSQL reports whether other machines can send statements.
func (n *tableStage) takesRemoteSQL() bool {
	remoteConsole := n.hasConsole() && (!isLocal(n.httpAddr) || len(n.config.Console.Hosts) > 0)
	return remoteConsole || hasRemotePostgres(n.config) || !isLocal(n.flightAddr)
}

// newSQL makes the SQL servers. workers may be nil.
func (n *jobStage) newSQL(workers *sqlpool.Pool, names *sqlwrite.UnfinishedNames) {
	c := n.config
	writes := sqlwrite.New(sqlwrite.Options{
		NodeID: n.config.NodeID, Meta: n.meta, Catalog: n.tables, Tables: n.tableService, Rebuilds: n.rebuilds, CaptureOf: n.captures.FillerOf, Log: n.log,
		Views: n.views, Relations: n.views.Relations, Readers: n.views.Dependents.Readers, SaveCatalog: n.streams.SaveCatalog, Names: names,
		Memory:  sqlwrite.Memory{Rows: n.memory.Bound(memplan.SQLWrites), LargeRows: n.memory.Bound(memplan.SQLLargeRows)},
		SortDir: n.rebuilds.SortDir(), NodeEpoch: n.member.Epoch, Announce: n.announcer(), Now: c.Now,
	})
	newServer := func(workers *sqlpool.Pool) *sqlserver.Server {
		return sqlserver.New(sqlserver.Options{Tables: n.tableService, Workers: workers, Writes: writes, Quotas: n.security.Quotas()})
	}
	n.sql = newServer(workers)
	n.remoteSQL = n.sql
	if !c.SQL.Remote {
		n.remoteSQL = newServer(n.forwardingPool(true))
	}
}

// openSQL runs the SQL workers, the loads and the views.
func (n *listenerStage) openSQL(ctx context.Context, finished func(call, code string, took time.Duration), actions map[string]flightserver.Action) {
	constants := flightserver.NewAction("Read the constants of a statement for their columns: {name, constants, ...}", n.sql.Writes().ReadConstants)
	actions[sqlwrite.ActionReadConstants] = constants
	if n.sqlWorkers != nil {
		n.serveSQLWorkers(finished, constants)
		if n.clustered {
			n.sqlWorkers.Monitor(ctx)
		}
	}
	forwarded := sqlforward.Server{Pool: n.sqlWorkers, Security: n.security}
	actions[sqlforward.Action] = flightserver.NewStreamAction("Run a statement for a node without SQL workers: {caller, statement}", forwarded.Serve)
	writes := n.sql.Writes()
	n.runJobs("loads", writes.Jobs().Reconcile, writes.Jobs().Close)
	n.openViews(actions)
	n.undo("the reconciler of unfinished tables", n.reconciler.Add("unfinished tables", writes.DropAbandoned).Stop)
}

// drainSQLFirst makes a stop begin with the statements that have committed, while the node still leads its buckets.
func (n *listenerStage) drainSQLFirst(context.Context) error {
	const drainTime = 8 * time.Second
	n.undo("the statements that have committed", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, n.cluster.Grace(drainTime))
		defer cancel()
		n.sql.Writes().Drain(ctx)
		return nil
	})
	return nil
}

// forwardingPool returns a pool that only uses the workers of other nodes, or nil outside a cluster.
func (n *tableStage) forwardingPool(forOtherMachines bool) *sqlpool.Pool {
	if !n.clustered {
		return nil
	}
	return sqlpool.New(sqlpool.Options{Off: true, Forward: n.forwardSQL(forOtherMachines), Timeout: n.config.SQL.Timeout, Log: n.log})
}

// forwardSQL returns nil outside a cluster. Statements from other machines need [config.SQL.Remote] on one of the two nodes.
func (n *tableStage) forwardSQL(forOtherMachines bool) sqlpool.ForwardFunc {
	if !n.clustered {
		return nil
	}
	return sqlforward.Client{
		NodeID: n.config.NodeID, Meta: n.meta, Peers: n.flightPeers, Security: n.security, NeedsRemoteSQL: forOtherMachines && !n.config.SQL.Remote,
	}.Forward
}

func (n *jobStage) abilities() placement.Abilities {
	return placement.Abilities{SQL: n.sqlWorkers != nil && n.sqlWorkers.IsAvailable(), RemoteSQL: n.config.SQL.Remote}
}

// newSQLWorkers returns nil if they are off.
func (n *jobStage) newSQLWorkers() *sqlpool.Pool {
	c := n.config.SQL
	if c.Disabled || (n.takesRemoteSQL() && !c.Remote) {
		n.log.Info("SQL beyond simple selections is off; --sql turns it on")
		return nil
	}
	if n.config.MemoryLimit >= c.TotalMemory { // the workers then count on up to half of the total being unused
		n.memory.Withhold(c.TotalMemory / 2)
	}
	pool := sqlpool.New(sqlpool.Options{
		Python: c.Python, Workers: c.Workers, Memory: c.Memory, TotalMemory: c.TotalMemory, Timeout: c.Timeout, Log: n.log,
		Finished: observe.SQLRequests(n.env.Reg), Forward: n.forwardSQL(false),
		CacheBytes: n.memory.Bytes(memplan.SQLResults), AreUnchanged: n.tableService.Plans.AreUnchanged,
	})
	observe.SQLCache(n.env.Reg, func() observe.SQLCacheState { return observe.SQLCacheState(pool.CacheStats()) })
	observe.SQLWorkers(n.env.Reg, func() observe.SQLState { return observe.SQLState(pool.Stats()) })
	n.tableService.Hooks.EraseCaches.Add(pool.RetireWorkers)
	return pool
}

// serveSQLWorkers starts the Flight server through which the workers read.
func (n *listenerStage) serveSQLWorkers(finished func(call, code string, took time.Duration), constants flightserver.Action) {
	pool := n.sqlWorkers
	catalog := flightserver.NewAction("Get the tables of PostgreSQL's catalog: {known}", sqlsession.CatalogTables(n.tableService))
	reads := flightserver.NewForWorkers(flightserver.Options{
		Tables: n.tableService, Meta: n.meta, Memory: n.memory, Finished: finished, Log: n.log,
		ServerOptions: grpcauth.DelegateOptions(n.security.Quotas()),
		Actions:       map[string]flightserver.Action{sqlsession.ActionCatalogTables: catalog, sqlwrite.ActionReadConstants: constants},
	})
	n.serve("the SQL workers", func() error { return reads.Serve(pool.Listener()) }, func(ctx context.Context) error {
		pool.Close()
		return reads.Shutdown(ctx)
	})
}
