package observe

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// HTTP registers the metrics of the routes for events and reads, and returns the function that records a finished request.
func HTTP(registry prometheus.Registerer) func(route string, status int, took time.Duration) {
	f := factory{registry, "http"}
	requests := f.counters("requests_total", "Admitted HTTP requests that send events or read tables, by route and status.", "route", "status")
	seconds := f.histograms("request_duration_seconds", "Duration of those requests, by route.", requestBuckets, "route")
	return func(route string, status int, took time.Duration) {
		requests.WithLabelValues(route, strconv.Itoa(status)).Inc()
		seconds.WithLabelValues(route).Observe(took.Seconds())
	}
}
