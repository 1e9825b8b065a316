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

// HoldState is what an ingestion or a view keeps from retention and compaction on one node.
type HoldState struct {
	Kind, Name  string
	Bytes       int64
	StopsWrites bool
}

// Holds registers the metrics of the jobs that are behind. states is called at every scrape.
func Holds(registry prometheus.Registerer, states func() []HoldState) {
	c := newCollector(registry, "")
	held := c.family(Gauge, "job_held_bytes", "Estimated bytes of this node's partitions and buckets that an ingestion or a view has yet to read, "+
		"and that retention by age and compaction keep for it. Grows with the jobs that are behind.", "kind", "name")
	stops := c.family(Gauge, "job_stops_writes", "1 while this node refuses writes to the job's topic or table, because what the job holds fills the disk.",
		"kind", "name")
	c.register(func(to samples) {
		for _, s := range states() {
			to.add(held, float64(s.Bytes), s.Kind, s.Name)
			if s.StopsWrites {
				to.add(stops, 1, s.Kind, s.Name)
			}
		}
	})
}
