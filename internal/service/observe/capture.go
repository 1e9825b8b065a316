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
	c := newCollector(registry, "capture")
	retained := c.family(Gauge, "retained_wal_bytes", "WAL that PostgreSQL keeps for the capture's slot. Absent while the source cannot be asked.", "capture")
	lag := c.family(Gauge, "lag_seconds", "Age of the last commit that the capture has saved as stored. Up to 20 s is normal.", "capture")
	failing := c.family(Gauge, "failing", "1 while the capture fails and is retried.", "capture")
	tables := c.family(Gauge, "tables", "Tables of the capture that are copying, repairing, following, stopped, skipped or removed.", "capture", "state")
	c.register(func(to samples) {
		for _, s := range states() {
			if s.RetainedBytes >= 0 {
				to.add(retained, float64(s.RetainedBytes), s.Name)
			}
			if s.Lag >= 0 {
				to.add(lag, s.Lag.Seconds(), s.Name)
			}
			to.add(failing, oneIf(s.Failing), s.Name)
			for state, n := range s.Tables {
				to.add(tables, float64(n), s.Name, state)
			}
		}
	})
}
