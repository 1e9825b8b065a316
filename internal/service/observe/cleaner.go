package observe

import "github.com/prometheus/client_golang/prometheus"

// CleanerMetrics are what the log cleaner counts.
type CleanerMetrics struct {
	IOBytes, ReclaimedBytes, Failures      prometheus.Counter
	DirtyBytes, MaxDirtyRatio, Uncleanable prometheus.Gauge
	PassSeconds                            prometheus.Observer
}

// Cleaner registers the metrics of the log cleaner.
func Cleaner(registry prometheus.Registerer) CleanerMetrics {
	f := factory{registry, "cleaner"}
	return CleanerMetrics{
		IOBytes:        f.counter("io_bytes_total", "Bytes that compaction read and wrote."),
		ReclaimedBytes: f.counter("reclaimed_bytes_total", "Bytes that compaction removed from logs."),
		Failures:       f.counter("failures_total", "Compaction passes that failed."),
		DirtyBytes:     f.gauge("dirty_bytes", "Bytes of sealed segments that wait for compaction."),
		MaxDirtyRatio:  f.gauge("max_dirty_ratio", "The largest share of one log that waits for compaction."),
		Uncleanable:    f.gauge("uncleanable_partitions", "Partitions whose last compaction failed. The server's log names them."),
		PassSeconds:    f.histogram("pass_duration_seconds", "Time of a successful compaction pass over one log.", prometheus.ExponentialBuckets(0.01, 4, 9)),
	}
}
