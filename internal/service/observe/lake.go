package observe

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// LakeState describes the Iceberg copy of a table that this node owns.
type LakeState struct {
	Table          string
	Lag, Freshness time.Duration
	Files, Bytes   int64
	Commits        int64
	// Failing means that the last round failed, or publishing to the external catalog did.
	Failing bool
}

// Lakes registers the metrics of tables' Iceberg copies. states is called at every scrape.
func Lakes(registry prometheus.Registerer, states func() []LakeState) {
	c := newCollector(registry, "lake")
	lag := c.family(Gauge, "lag_seconds", "Time since the Iceberg copy last had all rows of a table that this node owns.", "table")
	freshness := c.family(Gauge, "freshness_seconds", "The table's lake freshness, up to which its lag grows between rounds.", "table")
	files := c.family(Gauge, "files", "Data and delete files of the current snapshot.", "table")
	size := c.family(Gauge, "size_bytes", "Bytes of the data and delete files of the current snapshot.", "table")
	failing := c.family(Gauge, "failing", "1 if the last round failed, or the external catalog is behind.", "table")
	commits := c.family(Counter, "commits_total", "Commits since this node became the owner.", "table")
	c.register(func(to samples) {
		byTable := func(a, b LakeState) int { return strings.Compare(a.Table, b.Table) }
		for _, s := range slices.SortedFunc(slices.Values(states()), byTable) { // or the registry sorts each family, and slowly
			to.add(lag, s.Lag.Seconds(), s.Table)
			to.add(freshness, s.Freshness.Seconds(), s.Table)
			to.add(files, float64(s.Files), s.Table)
			to.add(size, float64(s.Bytes), s.Table)
			to.add(failing, oneIf(s.Failing), s.Table)
			to.add(commits, float64(s.Commits), s.Table)
		}
	})
}

// LakeLoads registers the metrics of the Iceberg catalog, and returns the function that counts a load of a table.
func LakeLoads(registry prometheus.Registerer) func(late bool) {
	f := factory{registry, "lake"}
	all := f.counter("loads_total", "Loads of a table from this node's Iceberg catalog.")
	lateLoads := f.counter("late_loads_total", "Loads that were refused, because the lake could not catch up within 15 s, or a job of the table needs a person.")
	return func(late bool) {
		all.Inc()
		if late {
			lateLoads.Inc()
		}
	}
}
