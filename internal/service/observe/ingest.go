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
	c := newCollector(registry, "ingest")
	add := func(kind Kind, name, help string) family { return c.family(kind, name, help, "ingestion") }
	lag := add(Gauge, "lag_records", "Offsets of acknowledged records that are not stored yet. One series for each ingestion, on the node that runs it.")
	paused := add(Gauge, "paused", "1 if the ingestion is paused.")
	stalled := add(Gauge, "stalled", "1 if the ingestion is failing, or a record has paused it.")
	records := add(Counter, "records_total", "Records applied to the table since the ingestion began.")
	rejected := add(Counter, "errors_total", "Records sent to the errors table since the ingestion began.")
	filtered := add(Counter, "filtered_records_total", "Records that the ingestion's filter has left out since it began.")
	missed := add(Counter, "missed_records_total", "Offsets that were deleted from the topic before they were read, since the ingestion began.")
	c.register(func(to samples) {
		for _, s := range states() {
			to.add(lag, float64(s.Lag), s.Name)
			to.add(paused, oneIf(s.Paused), s.Name)
			to.add(stalled, oneIf(s.Stalled), s.Name)
			to.add(records, float64(s.Records), s.Name)
			to.add(rejected, float64(s.Errors), s.Name)
			to.add(filtered, float64(s.Filtered), s.Name)
			to.add(missed, float64(s.Missed), s.Name)
		}
	})
}
