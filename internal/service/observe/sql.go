package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// SQLRequests registers the metrics of requests to SQL workers, and returns the function that records one.
func SQLRequests(registry prometheus.Registerer) func(outcome string, took time.Duration) {
	f := factory{registry, "sql"}
	requests := f.counters("requests_total", "Statements that workers described or ran, by outcome: ok, error, canceled, timeout or memory.", "outcome")
	seconds := f.histogram("request_duration_seconds", "Their duration, with the wait for a worker.", prometheus.ExponentialBuckets(0.01, 4, 9))
	return func(outcome string, took time.Duration) {
		requests.WithLabelValues(outcome).Inc()
		seconds.Observe(took.Seconds())
	}
}

// SQLState counts the SQL workers, and the statements that wait for one.
type SQLState struct {
	Busy, Idle, Waiting int
	Started             int64
}

// SQLWorkers registers the metrics of the pool. stats is called at every scrape.
func SQLWorkers(registry prometheus.Registerer, stats func() SQLState) {
	f := factory{registry, "sql"}
	f.gaugeFunc("busy_workers", "Workers with a statement.", func() float64 { return float64(stats().Busy) })
	f.gaugeFunc("idle_workers", "Workers without one.", func() float64 { return float64(stats().Idle) })
	f.gaugeFunc("waiting_requests", "Statements waiting for a worker.", func() float64 { return float64(stats().Waiting) })
	f.counterFunc("worker_starts_total", "Workers started.", func() float64 { return float64(stats().Started) })
}

// SQLCacheState has the number of requests that the cache of results has answered, and its size.
type SQLCacheState struct{ Hits, Bytes int64 }

// SQLCache registers the metrics of that cache. stats is called at every scrape.
func SQLCache(registry prometheus.Registerer, stats func() SQLCacheState) {
	f := factory{registry, "sql"}
	f.counterFunc("cache_hits_total", "Statements described or answered from the cache of results.", func() float64 { return float64(stats().Hits) })
	f.gaugeFunc("cache_bytes", "Size of the cached results.", func() float64 { return float64(stats().Bytes) })
}
