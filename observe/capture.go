package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// CaptureState is one capture, as the node that runs it sees it.
type CaptureState struct {
	Name    string
	Failing bool
	// RetainedBytes and Lag are negative while they are not known.
	RetainedBytes int64
	Lag           time.Duration
	// Tables counts the tables by state.
	Tables map[string]int
}

// Captures observes the captures. states is called at each scrape.
func Captures(registry prometheus.Registerer, states func() []CaptureState) {
	f := factory{registry, "capture"}
	registry.MustRegister(&captures{
		states:   states,
		retained: f.describe(Gauge, "retained_wal_bytes", "WAL that PostgreSQL keeps for the capture's slot. Absent while the source cannot be asked.", "capture"),
		lag:      f.describe(Gauge, "lag_seconds", "Age of the last commit that the capture has saved as stored. Up to 20 s is normal.", "capture"),
		failing:  f.describe(Gauge, "failing", "1 while the capture fails and is retried.", "capture"),
		tables:   f.describe(Gauge, "tables", "Tables of the capture that are copying, repairing, following, stopped or removed.", "capture", "state"),
	})
}

type captures struct {
	states                         func() []CaptureState
	retained, lag, failing, tables *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c *captures) Describe(to chan<- *prometheus.Desc) {
	to <- c.retained
	to <- c.lag
	to <- c.failing
	to <- c.tables
}

// Collect implements prometheus.Collector.
func (c *captures) Collect(to chan<- prometheus.Metric) {
	for _, s := range c.states() {
		if s.RetainedBytes >= 0 {
			to <- prometheus.MustNewConstMetric(c.retained, prometheus.GaugeValue, float64(s.RetainedBytes), s.Name)
		}
		if s.Lag >= 0 {
			to <- prometheus.MustNewConstMetric(c.lag, prometheus.GaugeValue, s.Lag.Seconds(), s.Name)
		}
		failing := 0.0
		if s.Failing {
			failing = 1
		}
		to <- prometheus.MustNewConstMetric(c.failing, prometheus.GaugeValue, failing, s.Name)
		for state, n := range s.Tables {
			to <- prometheus.MustNewConstMetric(c.tables, prometheus.GaugeValue, float64(n), s.Name, state)
		}
	}
}
