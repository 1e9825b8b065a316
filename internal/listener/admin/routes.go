package admin

import (
	"net/http"
	"net/http/pprof"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// route is one row of the table of routes.
type route struct {
	pattern string
	access  access
	handler http.Handler
}

// routes lists everything that the server answers.
func routes(o Options) []route {
	// Profiles expose what clients sent, so they need the right with which a user could grant themselves any other.
	profile := func(name string, h http.HandlerFunc) route {
		return route{"GET /debug/pprof/" + name, onCluster(auth.Alter), localOnly(h)}
	}
	all := []route{
		{"GET /healthz", public, soon(health(o.Status))},
		{"GET /readyz", public, soon(ready(o.Status))},
		{"GET /insync", public, soon(inSync(o.Status))},
		{"GET /status", onCluster(auth.Describe), soon(overview(o.Status))},
		{"GET /{$}", signedIn, o.Console.or(soon(page()))},
		profile("", pprof.Index),
		profile("cmdline", pprof.Cmdline),
		profile("profile", pprof.Profile),
		profile("symbol", pprof.Symbol),
		profile("trace", pprof.Trace),
	}
	for _, pattern := range []string{"GET /static/", "GET /api/", "POST /api/", "PATCH /api/", "DELETE /api/"} {
		all = append(all, route{pattern, signedIn, o.Console.or(http.HandlerFunc(consoleClosed))})
	}
	if o.LogLevel != nil {
		all = append(all,
			route{"GET /loglevel", onCluster(auth.DescribeConfigs), soon(getLevel(o.LogLevel))},
			route{"PUT /loglevel", onCluster(auth.AlterConfigs), soon(localOnly(putLevel(o.LogLevel, o.Log)))})
	}
	if o.GroupMetrics != nil {
		all = append(all,
			route{"GET /groupmetrics", onCluster(auth.DescribeConfigs), soon(getSwitch(o.GroupMetrics))},
			route{"PUT /groupmetrics", onCluster(auth.AlterConfigs), soon(localOnly(putSwitch(o.GroupMetrics, "group metrics", o.Log)))})
	}
	if o.Metrics != nil {
		all = append(all, route{"GET /metrics", onCluster(auth.Describe), soon(o.Metrics)})
	}
	return all
}

func handler(o Options) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes(o) {
		mux.Handle(r.pattern, r.access.guard(o.Authenticator, r.handler))
	}
	o.APIs.mount(mux, o.Authenticator)
	return mux
}
