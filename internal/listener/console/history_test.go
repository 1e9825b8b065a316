package console_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/listener/console/history"
)

func TestTrafficIsTheDifferenceOfTwoSamples(t *testing.T) {
	h := history.New()
	metrics := promauto.With(h.Tap(prometheus.NewRegistry()))
	in := metrics.NewCounterVec(prometheus.CounterOpts{Name: "tidemark_kafka_request_bytes_total"}, []string{"api"})
	latency := metrics.NewHistogramVec(prometheus.HistogramOpts{Name: "tidemark_kafka_request_duration_seconds", Buckets: []float64{1, 2}}, []string{"api"})
	latency.WithLabelValues("Produce").Observe(0.1)
	h.SampleTraffic(time.Unix(0, 0))

	in.WithLabelValues("Produce").Add(500)
	in.WithLabelValues("Metadata").Add(500)
	latency.WithLabelValues("Produce").Observe(1.2)
	for _, second := range []int64{10, 11, 20} {
		h.SampleTraffic(time.Unix(second, 0))
	}
	require.Equal(t, []history.Traffic{{Time: 10_000, BytesIn: 50, P50: new(1500.0), P99: new(1990.0)}, {Time: 20_000}}, h.Traffic())
}

func TestLagsAreKeptForAnHourAndWhileTheGroupExists(t *testing.T) {
	h := history.New()
	h.SampleLags(time.Unix(0, 0), map[string]int64{"a": 1, "b": 1})
	h.SampleLags(time.Unix(100, 0), map[string]int64{"a": 2, "b": 5})
	h.SampleLags(time.Unix(3650, 0), map[string]int64{"a": 3})
	require.Equal(t, []history.Lag{{Time: 100_000, Lag: 2}, {Time: 3_650_000, Lag: 3}}, h.Lag("a"))
	require.Equal(t, []history.Lag{{Time: 100_000, Lag: 7}, {Time: 3_650_000, Lag: 3}}, h.TotalLag())
	require.Empty(t, h.Lag("b"))
}

func TestLagsAreRepeatedUntilARequestOrAnAppend(t *testing.T) {
	for _, name := range []string{"tidemark_kafka_request_bytes_total", "tidemark_tablet_appended_bytes_total"} {
		h := history.New()
		counter := promauto.With(h.Tap(prometheus.NewRegistry())).NewCounter(prometheus.CounterOpts{Name: name})
		repeats := func(second int64) bool {
			h.SampleTraffic(time.Unix(second, 0))
			return h.RepeatLags(time.Unix(second, 0))
		}
		require.False(t, repeats(0))
		h.SampleLags(time.Unix(0, 0), map[string]int64{"a": 7})
		require.True(t, repeats(60))
		counter.Inc()
		require.False(t, repeats(120))
		require.Equal(t, []history.Lag{{Time: 0, Lag: 7}, {Time: 60_000, Lag: 7}}, h.Lag("a"))
	}
}
