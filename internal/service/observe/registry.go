package observe

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/proto"
)

// CollectTimeout is how long a scrape waits for each part of the server. All are asked at once.
const CollectTimeout = 1500 * time.Millisecond

// Registry is a Prometheus registry whose scrapes do not hang with a part of the server, such as one that holds a lock while it
// waits for a disk. The metrics of a collector that takes longer than [CollectTimeout] are left out, and tidemark_metrics_omitted
// names the first of them. It is safe for concurrent use.
type Registry struct {
	registry *prometheus.Registry
	omitted  *prometheus.Desc
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry {
	r := &Registry{registry: prometheus.NewRegistry()}
	r.omitted = describeOmitted(r)
	return r
}

func describeOmitted(registry prometheus.Registerer) *prometheus.Desc {
	const help = "1 if this scrape lacks a metric and those that are read with it, because that took over 1.5 s. Otherwise absent."
	return factory{registry, "metrics"}.describe(Gauge, "omitted", help, "metric")
}

// Register implements [prometheus.Registerer].
func (r *Registry) Register(c prometheus.Collector) error {
	switch c.(type) {
	case prometheus.Counter, prometheus.Gauge, prometheus.Histogram, *prometheus.CounterVec, *prometheus.GaugeVec, *prometheus.HistogramVec:
		return r.registry.Register(c) // they have their values, and call nothing
	}
	return r.registry.Register(&timedCollector{collector: c, omitted: r.omitted})
}

// MustRegister implements [prometheus.Registerer].
func (r *Registry) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// Unregister implements [prometheus.Registerer].
func (r *Registry) Unregister(c prometheus.Collector) bool { return r.registry.Unregister(c) }

// Gather implements [prometheus.Gatherer].
func (r *Registry) Gather() ([]*dto.MetricFamily, error) { return r.registry.Gather() }

// timedCollector runs one collection at a time, so that scrapes of a collector that hangs do not pile up goroutines.
type timedCollector struct {
	collector prometheus.Collector
	omitted   *prometheus.Desc

	mu      sync.Mutex
	running *collection // or nil
}

type collection struct {
	done    chan struct{}
	metrics []prometheus.Metric // to be read after done is closed
}

// Describe implements [prometheus.Collector].
func (t *timedCollector) Describe(to chan<- *prometheus.Desc) { t.collector.Describe(to) }

// Collect implements [prometheus.Collector].
func (t *timedCollector) Collect(to chan<- prometheus.Metric) {
	c := t.start()
	select {
	case <-c.done:
		for _, m := range c.metrics {
			to <- m
		}
	case <-time.After(CollectTimeout):
		to <- prometheus.MustNewConstMetric(t.omitted, prometheus.GaugeValue, 1, t.firstName())
	}
}

// start returns the running collection, or a new one.
func (t *timedCollector) start() *collection {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running != nil {
		return t.running
	}
	c := &collection{done: make(chan struct{})}
	t.running = c
	go func() {
		c.metrics = received(t.collectOrFail)
		for i, m := range c.metrics {
			if _, mayCall := m.(prometheus.Collector); mayCall { // a GaugeFunc calls its function only when it is written
				c.metrics[i] = valueOf(m)
			}
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.running = nil
		close(c.done)
	}()
	return c
}

func (t *timedCollector) collectOrFail(to chan<- prometheus.Metric) {
	err := recovered(func() error {
		t.collector.Collect(to)
		return nil
	})
	if err != nil {
		to <- prometheus.NewInvalidMetric(t.omitted, fmt.Errorf("collecting %s: %w", t.firstName(), err))
	}
}

// writtenMetric is the value that a metric has had.
type writtenMetric struct {
	desc  *prometheus.Desc
	value dto.Metric
	err   error
}

func valueOf(m prometheus.Metric) prometheus.Metric {
	w := &writtenMetric{desc: m.Desc()}
	w.err = recovered(func() error { return m.Write(&w.value) })
	return w
}

// Desc implements [prometheus.Metric].
func (w *writtenMetric) Desc() *prometheus.Desc { return w.desc }

// Write implements [prometheus.Metric].
func (w *writtenMetric) Write(to *dto.Metric) error {
	proto.Merge(to, &w.value)
	return w.err
}

// recovered makes a panic fail the scrape, and not the process.
func recovered(f func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return f()
}

// firstName returns that of the collector's first metric. A descriptor shows it only in its text, as the first string in quotes.
func (t *timedCollector) firstName() string {
	for _, d := range received(t.collector.Describe) {
		if parts := strings.Split(d.String(), `"`); len(parts) > 1 {
			return parts[1]
		}
	}
	return ""
}

// received returns all that a function sends.
func received[T any](send func(chan<- T)) (all []T) {
	values := make(chan T, 64)
	go func() {
		defer close(values)
		send(values)
	}()
	for value := range values {
		all = append(all, value)
	}
	return all
}
