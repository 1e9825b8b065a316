package observe

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Zones returns next, and also counts the bytes of record traffic by whether they stay in rack, which is this node's.
func Zones(registry prometheus.Registerer, rack string, next backend.Events) backend.Events {
	bytes := factory{registry, "kafka"}.counters("zone_bytes_total",
		"Bytes of produce, consume and replicate traffic, by the peer's zone: same, other or unknown.", "traffic", "zone")
	series := seriesCache[[2]string, prometheus.Counter]{find: func(labels [2]string) prometheus.Counter { return bytes.WithLabelValues(labels[:]...) }}
	forward := next.RequestDone
	next.RequestDone = func(e backend.RequestDone) {
		if forward != nil {
			forward(e)
		}
		if traffic := trafficOf(e); traffic != "" {
			series.of([2]string{traffic, zoneOf(rack, e.Rack)}).Add(float64(int64(e.BytesIn) + e.BytesOut))
		}
	}
	return next
}

func trafficOf(e backend.RequestDone) string {
	switch {
	case e.API == "Produce":
		return "produce"
	case e.API == "Fetch" && e.Follower:
		return "replicate"
	case e.API == "Fetch" || e.API == "ShareFetch":
		return "consume"
	}
	return ""
}

func zoneOf(own, peer string) string {
	switch {
	case own == "" || peer == "":
		return "unknown"
	case own == peer:
		return "same"
	}
	return "other"
}
