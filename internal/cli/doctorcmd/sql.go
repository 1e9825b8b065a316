package doctorcmd

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const workerStartTime = 30 * time.Second

var errSlowWorker = fmt.Errorf("no SQL worker has started within %v; the machine may be overloaded", workerStartTime)

// examineSQL starts a SQL worker. One that does not start is a failure only if the settings ask for workers.
func examineSQL(ctx context.Context, server Server) Finding {
	const check = "sql workers"
	s := server.Settings
	switch {
	case s.SQL.Disabled:
		return Okay(check, "turned off")
	case !s.SQL.Remote && takesRemoteSQL(s):
		return warn(check, "off, because other machines can connect; views and most SQL need --sql on some node, and DuckDB from 'tidemark sql install'")
	}
	ctx, cancel := context.WithTimeoutCause(ctx, workerStartTime, errSlowWorker)
	defer cancel()
	python, err := server.StartSQLWorker(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx) // the worker's own error only says that it was killed
	}
	switch {
	case err == nil:
		return Okay(check, "%s starts a worker with DuckDB", python)
	case s.SQL.Remote || s.SQL.Python != "python3":
		return fail(check, "%v", err)
	}
	return warn(check, "%v", err)
}

// takesRemoteSQL reports whether other machines can send statements, so that a server starts no workers by default.
func takesRemoteSQL(s config.Server) bool {
	isRemote := func(listener string) bool {
		host, _, err := net.SplitHostPort(auth.Address(listener))
		return err == nil && !isLoopback(host)
	}
	hasConsole := !s.Console.Disabled && s.HTTP != ""
	return isRemote(s.Tables.Flight.Listen) || isRemote(s.Tables.PostgresListen) || (hasConsole && (isRemote(s.HTTP) || len(s.Console.Hosts) > 0))
}
