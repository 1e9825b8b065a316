package history

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Tap returns a registerer that also registers with the history. The charted metrics go through it, so that a sample does
// not gather those of every partition.
func (h *History) Tap(main prometheus.Registerer) prometheus.Registerer { return tap{main, h.registry} }

type tap [2]prometheus.Registerer

func (t tap) Register(c prometheus.Collector) error {
	return errors.Join(t[0].Register(c), t[1].Register(c))
}

func (t tap) MustRegister(cs ...prometheus.Collector) {
	t[0].MustRegister(cs...)
	t[1].MustRegister(cs...)
}

func (t tap) Unregister(c prometheus.Collector) bool { return t[0].Unregister(c) && t[1].Unregister(c) }

type counters struct {
	in, out, tabletIn, tabletOut float64
	activity                     float64 // grows with every Kafka request, response and tablet append
	latency                      *dto.Histogram
}

func (h *History) read() (c counters) {
	families, _ := h.registry.Gather() // it returns what it could gather
	for _, family := range families {
		for _, m := range family.GetMetric() {
			name := family.GetName()
			switch name {
			case "tidemark_kafka_request_bytes_total", "tidemark_kafka_response_bytes_total", "tidemark_tablet_appended_bytes_total":
				c.activity += m.GetCounter().GetValue()
			}
			if labels := m.GetLabel(); len(labels) > 0 && labels[0].GetName() == "api" {
				name += " " + labels[0].GetValue()
			}
			switch name {
			case "tidemark_kafka_request_bytes_total Produce":
				c.in += m.GetCounter().GetValue()
			case "tidemark_kafka_response_bytes_total Fetch", "tidemark_kafka_response_bytes_total ShareFetch":
				c.out += m.GetCounter().GetValue()
			case "tidemark_tablet_appended_bytes_total":
				c.tabletIn = m.GetCounter().GetValue()
			case "tidemark_tablet_read_bytes_total":
				c.tabletOut = m.GetCounter().GetValue()
			case "tidemark_kafka_request_duration_seconds Produce":
				c.latency = m.GetHistogram()
			}
		}
	}
	return c
}

// quantile estimates, in milliseconds, a quantile of the observations between two states of a histogram of seconds.
func quantile(q float64, before, after *dto.Histogram) *float64 {
	rank := q * float64(after.GetSampleCount()-before.GetSampleCount())
	if rank == 0 {
		return nil
	}
	var below, bound float64
	for i, bucket := range after.GetBucket() {
		count := float64(bucket.GetCumulativeCount())
		if before != nil {
			count -= float64(before.GetBucket()[i].GetCumulativeCount())
		}
		if count >= rank {
			return new(1000 * (bound + (bucket.GetUpperBound()-bound)*(rank-below)/(count-below)))
		}
		below, bound = count, bucket.GetUpperBound()
	}
	return new(1000 * bound)
}
