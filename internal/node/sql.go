package node

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/grpcauth"
	"github.com/tidemark-io/tidemark/internal/listener/pgserver"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlforward"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

func checkSQL(c config.SQL) error {
	if c.Workers < 0 || c.Timeout < 0 || c.TotalMemory < 0 || (c.Memory != 0 && c.Memory < sqlpool.MinMemory) {
		return errors.New("SQL.Workers, SQL.TotalMemory and SQL.Timeout cannot be negative, and SQL.Memory is at least 256 MiB")
	}
	return nil
}

// takesRemoteSQL reports whether other machines can send statements.
func (n *Node) takesRemoteSQL() bool {
	remoteConsole := n.console != nil && (!isLocal(n.httpAddr) || len(n.config.Console.Hosts) > 0)
	return remoteConsole || hasRemotePostgres(n.config) || !isLocal(n.flightAddr)
}

// openSQL starts the SQL server, the views, and the Flight server through which its workers read.
func (n *Node) openSQL(ctx context.Context, finished func(call, code string, took time.Duration), actions map[string]flightserver.Action) {
	c := n.config
	n.sqlWorkers = n.openSQLWorkers(finished)
	workers := n.sqlWorkers
	if workers == nil {
		workers = n.forwardingPool(n.takesRemoteSQL())
	} else if n.clustered {
		workers.Monitor(ctx)
	}
	forwarded := sqlforward.Server{Pool: n.sqlWorkers, Security: n.security}
	actions[sqlforward.Action] = flightserver.NewStreamAction("Run a statement for a node without SQL workers: {caller, statement}", forwarded.Serve)
	writes := sqlwrite.New(sqlwrite.Options{
		NodeID: n.config.NodeID, Meta: n.meta, Catalog: n.tables, Tables: n.tableService, Rebuilds: n.rebuilds, CaptureOf: n.captures.FillerOf, Log: n.log,
		Views: n.views, Relations: n.views.Relations, Readers: n.views.Dependents.Readers, SaveCatalog: n.streams.SaveCatalog,
		Memory: sqlwrite.Memory{Rows: n.memory.Bound(memplan.SQLWrites), LargeRows: n.memory.Bound(memplan.SQLLargeRows)},
	})
	n.runJobs("loads", writes.Jobs().Reconcile, writes.Jobs().Close)
	n.views.ConnectSQL(workers, writes.UnfinishedName)
	n.openViews(actions)
	n.undo("the reconciler of unfinished tables", n.reconciler.Add("unfinished tables", writes.DropAbandoned).Stop)
	newServer := func(workers *sqlpool.Pool) *sqlserver.Server {
		server := sqlserver.New(n.tableService, c.Version, workers)
		server.EnableWrites(writes, n.security.Quotas())
		return server
	}
	n.sql = newServer(workers)
	n.remoteSQL = n.sql
	if !c.SQL.Remote {
		n.remoteSQL = newServer(n.forwardingPool(true))
	}
}

// drainSQLFirst makes a stop begin with the statements that have committed, while the node still leads its buckets.
func (n *Node) drainSQLFirst(context.Context) error {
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
func (n *Node) forwardingPool(forOtherMachines bool) *sqlpool.Pool {
	if !n.clustered {
		return nil
	}
	return sqlpool.New(sqlpool.Options{Off: true, Forward: n.forwardSQL(forOtherMachines), Timeout: n.config.SQL.Timeout, Log: n.log})
}

// forwardSQL returns nil outside a cluster. Statements from other machines need [config.SQL.Remote] on one of the two nodes.
func (n *Node) forwardSQL(forOtherMachines bool) sqlpool.ForwardFunc {
	if !n.clustered {
		return nil
	}
	return sqlforward.Client{
		NodeID: n.config.NodeID, Meta: n.meta, Peers: n.flightPeers, Security: n.security, NeedsRemoteSQL: forOtherMachines && !n.config.SQL.Remote,
	}.Forward
}

func (n *Node) abilities() placement.Abilities {
	return placement.Abilities{SQL: n.sqlWorkers != nil && n.sqlWorkers.IsAvailable(), RemoteSQL: n.config.SQL.Remote, Loads: true}
}

// openSQLWorkers returns nil if they are off.
func (n *Node) openSQLWorkers(finished func(call, code string, took time.Duration)) *sqlpool.Pool {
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
	n.tableService.Purges.ConnectWorkers(pool.RetireWorkers)
	catalog := flightserver.NewAction("Get the tables of PostgreSQL's catalog: {known}", pgserver.CatalogTables(n.tableService))
	reads := flightserver.NewForWorkers(flightserver.Options{
		Tables: n.tableService, Meta: n.meta, Memory: n.memory, Finished: finished, Log: n.log,
		ServerOptions: grpcauth.DelegateOptions(n.security.Quotas()),
		Actions:       map[string]flightserver.Action{pgserver.ActionCatalogTables: catalog},
	})
	n.serve("the SQL workers", func() error { return reads.Serve(pool.Listener()) }, func(ctx context.Context) error {
		pool.Close()
		return reads.Shutdown(ctx)
	})
	return pool
}
