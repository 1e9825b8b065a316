package observe

import "github.com/prometheus/client_golang/prometheus"

// MirrorState is one mirror as one node sees it.
type MirrorState struct {
	Name     string
	Lags     map[string]int64 // by topic, of the partitions that the node leads
	Failing  int              // partitions among those that are not being copied, unless an operator paused them
	Problems int
}

// MirrorCounters count what all mirrors of a node do.
type MirrorCounters struct {
	FetchedBytes, Errors prometheus.Counter
}

// Mirrors observes the mirrors. states is called at each scrape.
func Mirrors(registry prometheus.Registerer, states func() []MirrorState) MirrorCounters {
	c := newCollector(registry, "mirror")
	lag := c.family(Gauge, "lag_records", "Offsets that the partitions led by this node are behind the source, as last seen. Grows with the mirrored topics.",
		"mirror", "topic")
	failing := c.family(Gauge, "partitions_failing", "Partitions led by this node that cannot be copied, or were paused because the source diverged.",
		"mirror")
	problems := c.family(Gauge, "problems", "Reasons why topics, settings, group offsets, ACLs or schemas are not copied.", "mirror")
	c.register(func(to samples) {
		for _, s := range states() {
			for topic, records := range s.Lags {
				to.add(lag, float64(records), s.Name, topic)
			}
			to.add(failing, float64(s.Failing), s.Name)
			to.add(problems, float64(s.Problems), s.Name)
		}
	})
	f := c.factory
	return MirrorCounters{
		FetchedBytes: f.counter("fetched_bytes_total", "Bytes of records that this node fetched from the sources of mirrors."),
		Errors:       f.counter("errors_total", "Failed attempts to copy from the source of a mirror."),
	}
}
