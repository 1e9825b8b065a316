package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// TableState is what a node's tablets hold and have done. Object topics are included.
type TableState struct {
	OpenBuckets, OpeningBuckets, OfflineBuckets, Bytes                                     int64
	AppendedRows, AppendedBytes, Duplicates, ReadBytes, ReplayedBytes, Probes, TrimmedRows int64
	MergedRows, LookedUpKeys, Snapshots, UploadedBytes, RestoredBytes, ReplayedChanges     int64
	// BorrowedBytes is the memory that cached and buffered rows of primary-key tables take beyond their share.
	BorrowedBytes int64
}

// Tables registers the metrics of tablets. state is called at every scrape.
func Tables(registry prometheus.Registerer, state func() TableState) {
	c := &tableCollector{state: state}
	for _, m := range tableMetrics(TableState{}) {
		c.descriptions = append(c.descriptions, factory{registry, "tablet"}.describe(m.kind, m.name, m.help))
	}
	registry.MustRegister(c)
}

type tableMetric struct {
	kind       Kind
	name, help string
	value      int64
}

func tableMetrics(s TableState) []tableMetric {
	return []tableMetric{
		{Gauge, "open_buckets", "Buckets of tables and object topics that are open on this node.", s.OpenBuckets},
		{Gauge, "opening_buckets", "Buckets that this node leads and is recovering or waiting for.", s.OpeningBuckets},
		{Gauge, "offline_buckets", "Buckets that this node leads and failed to open.", s.OfflineBuckets},
		{Gauge, "size_bytes", "Retained bytes in the logs of the buckets that this node leads.", s.Bytes},
		{Counter, "appended_rows_total", "Rows appended to logs and changelogs.", s.AppendedRows},
		{Counter, "appended_bytes_total", "Bytes of appended batches.", s.AppendedBytes},
		{Counter, "duplicate_batches_total", "Retried batches that were recognised and not appended again.", s.Duplicates},
		{Counter, "read_bytes_total", "Bytes of batches read from logs.", s.ReadBytes},
		{Counter, "replayed_bytes_total", "Bytes read to rebuild writer windows.", s.ReplayedBytes},
		{Counter, "timestamp_probes_total", "Batches fetched by timestamp lookups and retention.", s.Probes},
		{Counter, "trimmed_rows_total", "Rows removed by trims and retention.", s.TrimmedRows},
		{Gauge, "kv_borrowed_bytes", "Idle memory that cached and buffered rows of primary-key tables take beyond their share.", s.BorrowedBytes},
		{Counter, "kv_written_rows_total", "Upserts and deletes merged into primary-key tables.", s.MergedRows},
		{Counter, "kv_lookup_keys_total", "Keys and key prefixes looked up.", s.LookedUpKeys},
		{Counter, "kv_snapshots_total", "Snapshots of primary-key buckets.", s.Snapshots},
		{Counter, "kv_uploaded_bytes_total", "Bytes of snapshot files uploaded.", s.UploadedBytes},
		{Counter, "kv_restored_bytes_total", "Bytes of snapshot files downloaded.", s.RestoredBytes},
		{Counter, "kv_replayed_rows_total", "Changelog rows replayed after snapshots.", s.ReplayedChanges},
	}
}

type tableCollector struct {
	state        func() TableState
	descriptions []*prometheus.Desc
}

func (c *tableCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descriptions {
		out <- d
	}
}

func (c *tableCollector) Collect(out chan<- prometheus.Metric) {
	for i, m := range tableMetrics(c.state()) {
		kind := prometheus.GaugeValue
		if m.kind == Counter {
			kind = prometheus.CounterValue
		}
		out <- prometheus.MustNewConstMetric(c.descriptions[i], kind, float64(m.value))
	}
}

// Flight registers the metrics of the Flight server and returns the function that records a finished call.
func Flight(registry prometheus.Registerer) func(method, code string, took time.Duration) {
	f := factory{registry, "flight"}
	calls := f.counters("calls_total", "Finished Flight calls, by method and gRPC code.", "method", "code")
	seconds := f.histograms("call_duration_seconds", "Duration of Flight calls, by method; of a stream, until its end.", requestBuckets, "method")
	return func(method, code string, took time.Duration) {
		calls.WithLabelValues(method, code).Inc()
		seconds.WithLabelValues(method).Observe(took.Seconds())
	}
}

// TableUsage registers the gauges of what tables take in the object store. usage is called at every scrape.
func TableUsage(registry prometheus.Registerer, usage func() (live, stored int64)) {
	c := newCollector(registry, "tablet")
	live := c.family(Gauge, "live_bytes", "Bytes of the retained logs and primary-key snapshots of the buckets that this node leads.")
	stored := c.family(Gauge, "stored_bytes", "Live bytes, and those of trimmed rows that compaction has yet to remove from their objects.")
	c.register(func(to samples) {
		liveBytes, storedBytes := usage()
		to.add(live, float64(liveBytes))
		to.add(stored, float64(storedBytes))
	})
}
