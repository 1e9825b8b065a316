package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// TransactionMetrics are what the transaction coordinator counts.
type TransactionMetrics struct {
	Committed, Aborted, TimedOut prometheus.Counter
	MarkerRetries                prometheus.Counter
	MarkerSeconds                prometheus.Observer
}

// TransactionSummary describes the transactional ids that a node coordinates.
type TransactionSummary struct {
	IDs, Open int
	Oldest    time.Duration // age of the oldest open transaction
}

// Transactions registers the metrics of the transaction coordinator. summary is called at each scrape.
func Transactions(registry prometheus.Registerer, summary func() TransactionSummary) TransactionMetrics {
	f := factory{registry, "txn"}
	registry.MustRegister(&transactions{
		summary: summary,
		ids:     f.describe(Gauge, "ids", "Transactional ids that this node coordinates."),
		open:    f.describe(Gauge, "open", "Transactions that are ongoing or whose markers are being written."),
		oldest:  f.describe(Gauge, "oldest_open_seconds", "Age of the oldest open transaction; read_committed consumers wait for it."),
	})
	completed := f.counters("completed_total", "Transactions with all markers written, by outcome: commit, abort or timeout.", "outcome")
	return TransactionMetrics{
		Committed: completed.WithLabelValues("commit"), Aborted: completed.WithLabelValues("abort"), TimedOut: completed.WithLabelValues("timeout"),
		MarkerRetries: f.counter("marker_retries_total", "Markers that a partition did not accept and that are sent again."),
		MarkerSeconds: f.histogram("marker_seconds", "Time from a durable decision until all its markers are durable.", prometheus.ExponentialBuckets(0.0005, 4, 9)),
	}
}

type transactions struct {
	summary           func() TransactionSummary
	ids, open, oldest *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (t *transactions) Describe(out chan<- *prometheus.Desc) {
	out <- t.ids
	out <- t.open
	out <- t.oldest
}

// Collect implements prometheus.Collector.
func (t *transactions) Collect(out chan<- prometheus.Metric) {
	s := t.summary()
	out <- prometheus.MustNewConstMetric(t.ids, prometheus.GaugeValue, float64(s.IDs))
	out <- prometheus.MustNewConstMetric(t.open, prometheus.GaugeValue, float64(s.Open))
	out <- prometheus.MustNewConstMetric(t.oldest, prometheus.GaugeValue, s.Oldest.Seconds())
}
