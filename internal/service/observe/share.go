package observe

import "github.com/prometheus/client_golang/prometheus"

// Shares returns the function that counts the records that share groups give up.
func Shares(registry prometheus.Registerer) (exhausted func(records int64)) {
	c := factory{registry, "share"}.counter("records_exhausted_total", "Records that share groups gave up at share.delivery.count.limit.")
	return func(records int64) { c.Add(float64(records)) }
}
