package node

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/flightserver"
	"github.com/tidemark-io/tidemark/internal/security/grpcauth"
	"github.com/tidemark-io/tidemark/internal/sql/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
	"github.com/tidemark-io/tidemark/observe"
)

// SQLConfig configures the child processes that answer SQL beyond simple selections. They start on demand, and by default only if
// Flight and the console are on loopback.
type SQLConfig struct {
	// Disabled starts none.
	Disabled bool
	// Remote [sql] starts them also if other machines can send statements.
	Remote bool
	// Python [sql-python, python3] is the path of the interpreter, or its name in PATH. The default stands for that of
	// `tidemark sql install`, if there is one.
	Python string
	// Workers [sql-workers, 4] bounds the processes.
	Workers int
	// Memory [sql-memory, 2 GiB] bounds the bytes of each, beside [Config.MemoryLimit].
	Memory int64
	// TotalMemory bounds the resident bytes of this process and all workers together, on Linux; 0 is no bound. Above it, the
	// largest statement fails.
	TotalMemory int64
	// Timeout [sql-timeout, 10 min] bounds a statement.
	Timeout time.Duration
}

func (c SQLConfig) check() error {
	if c.Workers < 0 || c.Timeout < 0 || c.TotalMemory < 0 || (c.Memory != 0 && c.Memory < sqlpool.MinMemory) {
		return errors.New("SQL.Workers, SQL.TotalMemory and SQL.Timeout cannot be negative, and SQL.Memory is at least 256 MiB")
	}
	return nil
}

// takesRemoteSQL reports whether other machines can send statements.
func (n *Node) takesRemoteSQL() bool {
	remoteConsole := n.console != nil && (!isLocal(n.httpAddr) || len(n.config.Console.Hosts) > 0)
	return remoteConsole || n.config.hasRemotePostgres() || !isLocal(n.flightAddr)
}

// openSQL starts the SQL server, the views, and the Flight server through which its workers read.
func (n *Node) openSQL(finished func(call, code string, took time.Duration), actions map[string]flightserver.Action) {
	workers := n.openSQLWorkers(finished)
	writes := sqlwrite.New(sqlwrite.Options{
		NodeID: n.config.NodeID, Catalog: n.tables, Tables: n.tableService, Rebuilds: n.rebuilds, CaptureOf: n.captures.FillerOf, Log: n.log,
		Views: n.views,
	})
	n.views.ConnectSQL(workers, writes.UnfinishedName)
	n.openViews(actions)
	n.undo("the reconciler of unfinished tables", n.reconciler.Add("unfinished tables", writes.DropAbandoned).Stop)
	n.sql = sqlserver.New(n.tableService, n.config.Version, workers)
	n.sql.EnableWrites(writes, n.security.Quotas())
}

// openSQLWorkers returns nil if they are off.
func (n *Node) openSQLWorkers(finished func(call, code string, took time.Duration)) *sqlpool.Pool {
	c := n.config.SQL
	if c.Disabled || (n.takesRemoteSQL() && !c.Remote) {
		n.log.Info("SQL beyond simple selections is off; --sql turns it on")
		return nil
	}
	pool := sqlpool.New(sqlpool.Options{
		Python: c.Python, Workers: c.Workers, Memory: c.Memory, TotalMemory: c.TotalMemory, Timeout: c.Timeout, Log: n.log,
		Finished: observe.SQLRequests(n.env.Reg),
	})
	observe.SQLWorkers(n.env.Reg, func() observe.SQLState { return observe.SQLState(pool.Stats()) })
	reads := flightserver.NewForWorkers(flightserver.Options{
		Tables: n.tableService, Meta: n.meta, Memory: n.memory, Finished: finished, Log: n.log,
		ServerOptions: grpcauth.DelegateOptions(n.security.Quotas()),
	})
	n.serve("the SQL workers", func() error { return reads.Serve(pool.Listener()) }, func(ctx context.Context) error {
		pool.Close()
		return reads.Shutdown(ctx)
	})
	return pool
}
