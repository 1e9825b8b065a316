package observe

import "github.com/prometheus/client_golang/prometheus"

// collector exports metrics whose samples are taken at each scrape.
type collector struct {
	factory      factory
	descriptions []*prometheus.Desc
	collect      func(samples)
}

// family is a metric of a [collector].
type family struct {
	description *prometheus.Desc
	valueType   prometheus.ValueType
}

// samples receives those of one scrape.
type samples chan<- prometheus.Metric

func (s samples) add(f family, value float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(f.description, f.valueType, value, labels...)
}

func newCollector(registry prometheus.Registerer, subsystem string) *collector {
	return &collector{factory: factory{registry, subsystem}}
}

// family adds a gauge or a counter. It must be called before [collector.register].
func (c *collector) family(kind Kind, name, help string, labels ...string) family {
	f := family{description: c.factory.describe(kind, name, help, labels...), valueType: prometheus.GaugeValue}
	if kind == Counter {
		f.valueType = prometheus.CounterValue
	}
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
func (c *collector) Collect(to chan<- prometheus.Metric) { c.collect(to) }

func oneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
