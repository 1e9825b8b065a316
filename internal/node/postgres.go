package node

import (
	"context"
	"net"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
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
	sessions := new(sqlsession.Sessions)
	server := sqlsession.New(sqlsession.Options{
		SQL: n.sql, Tables: n.tableService, Gate: n.gate(security.Postgres, address, l.Addr()), Quotas: n.security.Quotas(),
		MaxPendingConnections: c.MaxPendingConnections, WriteTimeout: c.SQL.Timeout, Version: c.Version, Log: n.log,
		PostgresSemantics: !c.Tables.DisablePostgresSemantics,
		Memory: sqlsession.Memory{
			Connections: n.memory.Counted(memplan.PostgresConnections), Statements: n.memory.Counted(memplan.PostgresStatements),
			Messages: n.memory.Bound(memplan.PostgresMessages), Results: n.memory.Bound(memplan.PostgresResults),
		},
		Sessions: sessions, Failed: observe.Postgres(n.env.Reg, sessions.Len),
	})
	n.serve("the PostgreSQL listener", func() error { return server.Serve(l) }, server.Shutdown)
	n.showListener("postgres", l.Addr(), "")
	n.log.Info("PostgreSQL listener", "address", l.Addr())
	return nil
}
