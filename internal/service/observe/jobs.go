package observe

import "github.com/prometheus/client_golang/prometheus"

// Jobs registers the metric of all kinds of background job. count is called at every scrape, and reports the number of the node's
// jobs for each kind and state.
func Jobs(registry prometheus.Registerer, count func(report func(kind, state string, jobs int))) {
	c := newCollector(registry, "")
	jobs := c.family(Gauge, "jobs", "Background jobs of this node, as `tidemark jobs` lists them. Every node counts mirrors, moves, and jobs "+
		"that no running node has.", "kind", "state")
	c.register(func(to samples) {
		count(func(kind, state string, n int) { to.add(jobs, float64(n), kind, state) })
	})
}
