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
	f := factory{registry, "mirror"}
	registry.MustRegister(&mirrors{
		states: states,
		lag: f.describe(Gauge, "lag_records", "Offsets that the partitions led by this node are behind the source, as last seen. Grows with the mirrored topics.",
			"mirror", "topic"),
		failing: f.describe(Gauge, "partitions_failing", "Partitions led by this node that cannot be copied, or were paused because the source diverged.",
			"mirror"),
		problems: f.describe(Gauge, "problems", "Reasons why topics, settings, group offsets, ACLs or schemas are not copied.", "mirror"),
	})
	return MirrorCounters{
		FetchedBytes: f.counter("fetched_bytes_total", "Bytes of records that this node fetched from the sources of mirrors."),
		Errors:       f.counter("errors_total", "Failed attempts to copy from the source of a mirror."),
	}
}

type mirrors struct {
	states                 func() []MirrorState
	lag, failing, problems *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (m *mirrors) Describe(to chan<- *prometheus.Desc) {
	to <- m.lag
	to <- m.failing
	to <- m.problems
}

// Collect implements prometheus.Collector.
func (m *mirrors) Collect(to chan<- prometheus.Metric) {
	for _, s := range m.states() {
		for topic, lag := range s.Lags {
			to <- prometheus.MustNewConstMetric(m.lag, prometheus.GaugeValue, float64(lag), s.Name, topic)
		}
		to <- prometheus.MustNewConstMetric(m.failing, prometheus.GaugeValue, float64(s.Failing), s.Name)
		to <- prometheus.MustNewConstMetric(m.problems, prometheus.GaugeValue, float64(s.Problems), s.Name)
	}
}
