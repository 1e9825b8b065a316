package node

import (
	"context"
	"net"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/listener/pgserver"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

func checkPostgres(c Config) error {
	if c.Tables.PostgresListen == "" {
		return nil
	}
	return checkListener(c, "PostgresListen", c.Tables.PostgresListen)
}

func hasRemotePostgres(c Config) bool {
	host, _, err := net.SplitHostPort(auth.Address(c.Tables.PostgresListen))
	return err == nil && !isLoopback(host)
}

// openPostgres starts the listener for PostgreSQL clients, if there is one.
func (n *listenerStage) openPostgres(ctx context.Context) error {
	c := n.config
	address := c.Tables.PostgresListen
	if address == "" {
		return nil
	}
	l, err := listen(ctx, address)
	if err != nil && c.Tables.PostgresOptional {
		n.log.Info("PostgreSQL clients are not served: the default address is taken; set postgres-listen", "address", address)
		return nil
	}
	if err != nil {
		return err
	}
	n.postgresAddr = l.Addr()
	sessions := sqlsession.New(sqlsession.Options{
		SQL: n.sql, Tables: n.tableService, Quotas: n.security.Quotas(), Version: c.Version, PostgresSemantics: !c.Tables.DisablePostgresSemantics,
		StatementMemory: n.memory.Counted(memplan.PostgresStatements), ResultMemory: n.memory.Bound(memplan.PostgresResults),
	})
	server := pgserver.New(pgserver.Options{
		Gate: n.gate(security.Postgres, address, l.Addr()), Sessions: sessions, Failed: observe.Postgres(n.env.Reg, sessions.Len), Log: n.log,
		MaxPendingConnections: c.MaxPendingConnections, WriteTimeout: c.SQL.Timeout,
		Memory: pgserver.Memory{Connections: n.memory.Counted(memplan.PostgresConnections), Messages: n.memory.Bound(memplan.PostgresMessages)},
	})
	n.serve("the PostgreSQL listener", func() error { return server.Serve(l) }, server.Shutdown)
	n.showListener("postgres", l.Addr(), "")
	n.log.Info("PostgreSQL listener", "address", l.Addr())
	return nil
}
