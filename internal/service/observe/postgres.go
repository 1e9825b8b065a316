package observe

import "github.com/prometheus/client_golang/prometheus"

// Postgres registers the metrics of the PostgreSQL listener, and returns the function that records an error by its SQLSTATE.
// sessions is called at every scrape.
func Postgres(registry prometheus.Registerer, sessions func() int) (failed func(code string)) {
	f := factory{registry, "sql"}
	f.gaugeFunc("postgres_sessions", "PostgreSQL clients that are logged in.", func() float64 { return float64(sessions()) })
	failures := f.counters("postgres_errors_total", "Errors sent to PostgreSQL clients, by SQLSTATE.", "code")
	return func(code string) { failures.WithLabelValues(code).Inc() }
}
