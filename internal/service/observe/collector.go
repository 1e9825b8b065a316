package observe

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// collector exports metrics whose samples are taken at each scrape.
type collector struct {
	factory      factory
	descriptions []*prometheus.Desc
	collect      func(samples)
}

// family is a metric of a [collector].
type family struct {
	description *prometheus.Desc
	kind        Kind
	labels      []string
}

// samples receives those of one scrape.
type samples struct {
	to   chan<- prometheus.Metric
	last *labelSet
}

// labelSet lets consecutive samples share their labels, which otherwise take most of a scrape's memory.
type labelSet struct {
	names, values []string
	pairs         []*dto.LabelPair
}

func (s samples) add(f family, value float64, labels ...string) {
	if !slices.Equal(f.labels, s.last.names) || !slices.Equal(labels, s.last.values) {
		values := slices.Clone(labels)
		*s.last = labelSet{names: f.labels, values: values, pairs: prometheus.MakeLabelPairs(f.description, values)}
	}
	s.to <- &sample{description: f.description, isCounter: f.kind == Counter, value: value, labels: s.last.pairs}
}

// sample does not change, so several scrapes may write it.
type sample struct {
	description *prometheus.Desc
	isCounter   bool
	value       float64
	labels      []*dto.LabelPair
}

// Desc implements prometheus.Metric.
func (s *sample) Desc() *prometheus.Desc { return s.description }

// Write implements prometheus.Metric.
func (s *sample) Write(to *dto.Metric) error {
	to.Label = s.labels
	if s.isCounter {
		to.Counter = &dto.Counter{Value: &s.value}
	} else {
		to.Gauge = &dto.Gauge{Value: &s.value}
	}
	return nil
}

func newCollector(registry prometheus.Registerer, subsystem string) *collector {
	return &collector{factory: factory{registry, subsystem}}
}

// family adds a gauge or a counter. It must be called before [collector.register].
func (c *collector) family(kind Kind, name, help string, labels ...string) family {
	f := family{description: c.factory.describe(kind, name, help, labels...), kind: kind, labels: labels}
	c.descriptions = append(c.descriptions, f.description)
	return f
}

func (c *collector) register(collect func(samples)) {
	c.collect = collect
	c.factory.registry.MustRegister(c)
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range c.descriptions {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	c.collect(samples{to: to, last: new(labelSet)})
}

func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
