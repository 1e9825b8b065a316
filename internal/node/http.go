package node

import (
	"context"
	"maps"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/console"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi"
	"github.com/tidemark-io/tidemark/internal/listener/lakecatalog"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

var (
	icebergAPI  = admin.API{Path: lakecatalog.Path, WriteError: lakecatalog.WriteError, Credentials: lakecatalog.Credentials}
	registryAPI = admin.API{Path: registryapi.Path, WriteError: registryapi.WriteError}
)

// openAdmin starts the HTTP listener, which answers while everything else is still being opened.
func (n *adminStage) openAdmin(ctx context.Context) error {
	if n.config.HTTP == "" {
		return nil
	}
	l, err := listen(ctx, n.config.HTTP)
	if err != nil {
		return err
	}
	n.httpAddr = l.Addr()
	n.httpEndpoint = n.transport.Endpoint(security.HTTP, auth.ProtocolOf(n.config.HTTP))
	n.logAccess(security.HTTP, n.httpEndpoint, l.Addr())
	n.logConsoleAccess()
	n.http = admin.New(n.adminOptions(n.httpEndpoint))
	n.http.Mount(n.startingRoutes(n.httpEndpoint))
	grace := func(usual time.Duration) time.Duration { return usual } // it closes after the node has left its cluster
	n.serveWith(grace, "the HTTP listener", func() error { return n.http.Serve(n.httpEndpoint.ListenHTTP(l)) }, n.http.Shutdown)
	n.showListener("http", l.Addr(), "")
	n.log.Info("HTTP listener", "address", n.httpAddr)
	return nil
}

func (n *adminStage) adminOptions(callers admin.Authenticator) admin.Options {
	return admin.Options{
		Authenticator: callers, Status: n.status, LogLevel: n.config.LevelVar, Log: n.log,
		Metrics:      promhttp.HandlerFor(n.env.Reg, promhttp.HandlerOpts{CoalesceGather: true}),
		GroupMetrics: n.groupMetricsSwitch(), MaxPendingConnections: n.config.MaxPendingConnections,
	}
}

// startingRoutes answer for the console and the APIs with 503, each in the form that its clients expect.
func (n *adminStage) startingRoutes(callers admin.Authenticator) admin.Routes {
	rule, data := n.admission(callers), n.dataAPI(httpapi.WriteError)
	routes := n.adminOptions(callers).Routes()
	maps.Copy(routes, icebergAPI.Routes(rule, icebergAPI.Unavailable()))
	maps.Copy(routes, registryAPI.Routes(rule, registryAPI.Unavailable()))
	maps.Copy(routes, data.Routes(rule, data.Unavailable()))
	if n.hasConsole() {
		maps.Copy(routes, admin.ConsoleRoutes(rule, console.Unavailable(n.status)))
	}
	return routes
}

func (n *adminStage) admission(callers admin.Authenticator) admin.Admission {
	return admin.Admission{Authenticator: callers, Local: n.admitsLocalCallers(), Hosts: n.config.Console.Hosts}
}

// openHTTPLogins lets users log in while the node recovers, so that they see its metrics and the details of its progress.
func (n *metaStage) openHTTPLogins(context.Context) error {
	if n.http != nil {
		n.httpGate = n.security.GateAt(n.httpEndpoint)
		n.http.Mount(n.startingRoutes(n.httpGate)) // it stays until the listener closes
	}
	return nil
}

// mount serves an API on the HTTP listener, if there is one, until the stop reaches this step.
func (n *metaStage) mount(name string, routes func(admin.Admission, http.Handler) admin.Routes, h http.Handler) {
	if n.http == nil {
		return
	}
	unmount := n.http.Mount(routes(n.admission(n.httpGate), h))
	n.undo(name, func(context.Context) error {
		unmount()
		return nil
	})
}
