package observe

import "github.com/prometheus/client_golang/prometheus"

// IngestionState is the progress of an ingestion that a node runs.
type IngestionState struct {
	Name                         string
	Lag, Records, Errors, Missed int64
	// Filtered counts the records that its filter has left out.
	Filtered int64
	// Stalled means that it is failing, or was paused by a record.
	Paused, Stalled bool
}

// Ingestions registers the metrics of ingestions. states is called at every scrape.
func Ingestions(registry prometheus.Registerer, states func() []IngestionState) {
	c := &ingestionCollector{states: states}
	for _, m := range ingestionMetrics(IngestionState{}) {
		c.descriptions = append(c.descriptions, factory{registry, "ingest"}.describe(m.kind, m.name, m.help, "ingestion"))
	}
	registry.MustRegister(c)
}

func ingestionMetrics(s IngestionState) []tableMetric {
	flag := map[bool]int64{true: 1}
	return []tableMetric{
		{Gauge, "lag_records", "Offsets of committed records that are not stored yet. One series for each ingestion, on the node that runs it.", s.Lag},
		{Gauge, "paused", "1 if the ingestion is paused.", flag[s.Paused]},
		{Gauge, "stalled", "1 if the ingestion is failing, or a record has paused it.", flag[s.Stalled]},
		{Counter, "records_total", "Records applied to the table since the ingestion began.", s.Records},
		{Counter, "errors_total", "Records sent to the errors table since the ingestion began.", s.Errors},
		{Counter, "filtered_records_total", "Records that the ingestion's filter has left out since it began.", s.Filtered},
		{Counter, "missed_records_total", "Offsets that were deleted from the topic before they were read, since the ingestion began.", s.Missed},
	}
}

type ingestionCollector struct {
	states       func() []IngestionState
	descriptions []*prometheus.Desc
}

func (c *ingestionCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descriptions {
		out <- d
	}
}

func (c *ingestionCollector) Collect(out chan<- prometheus.Metric) {
	for _, state := range c.states() {
		for i, m := range ingestionMetrics(state) {
			kind := prometheus.GaugeValue
			if m.kind == Counter {
				kind = prometheus.CounterValue
			}
			out <- prometheus.MustNewConstMetric(c.descriptions[i], kind, float64(m.value), state.Name)
		}
	}
}
