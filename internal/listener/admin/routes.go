package admin

import (
	"maps"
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

// routes lists what every server answers.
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
		{"GET /{$}", signedIn, soon(page())},
		profile("", pprof.Index),
		profile("cmdline", pprof.Cmdline),
		profile("profile", pprof.Profile),
		profile("symbol", pprof.Symbol),
		profile("trace", pprof.Trace),
	}
	for _, pattern := range consolePatterns {
		all = append(all, route{pattern, signedIn, http.HandlerFunc(consoleClosed)})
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

// Routes has a handler for each of some patterns of an http.ServeMux.
type Routes map[string]http.Handler

// Routes returns the health checks, the metrics, the status page and the switches.
func (o Options) Routes() Routes {
	all := Routes{}
	for _, r := range routes(o) {
		all[r.pattern] = r.access.guard(o.Authenticator, r.handler)
	}
	return all
}

// router serves some routes. It never changes.
type router struct {
	*http.ServeMux
	routes Routes
}

// newRouter takes the last handler of each pattern.
func newRouter(all ...Routes) *router {
	r := &router{http.NewServeMux(), Routes{}}
	for _, routes := range all {
		maps.Copy(r.routes, routes)
	}
	for pattern, h := range r.routes {
		r.Handle(pattern, h)
	}
	return r
}
