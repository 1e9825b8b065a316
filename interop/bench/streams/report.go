package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

type streamID = catalog.StreamID

// latencies are single measurements.
type latencies []time.Duration

func (l *latencies) add(d time.Duration) { *l = append(*l, d) }

func (l *latencies) merge(other latencies) { *l = append(*l, other...) }

// at returns a quantile, 0 to 1.
func (l latencies) at(q float64) time.Duration {
	if len(l) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(l))
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

// loadResult is one load.
type loadResult struct {
	store     string
	streams   int
	load      load
	latencies latencies
	bare      latencies
	took      time.Duration
	bill      bill
}

// report gathers results and renders them.
type report struct {
	command      string
	stores, rows []string // in the order in which they were first measured
	cells        map[[2]string]string
}

func newReport(command string) *report {
	return &report{command: command, cells: map[[2]string]string{}}
}

func (r *report) single(store, what, result string) {
	fmt.Fprintf(os.Stderr, "  %s: %s\n", what, result)
	if !slices.Contains(r.stores, store) {
		r.stores = append(r.stores, store)
	}
	if !slices.Contains(r.rows, what) {
		r.rows = append(r.rows, what)
	}
	r.cells[[2]string{what, store}] = result
}

func (r *report) lone(store string, bare, appends latencies, requests float64) {
	r.single(store, "append on an idle bucket, p50", fmt.Sprintf("%s, %.2f times a bare PUT (%s); %.2f requests each",
		short(appends.at(0.5)), ratio(appends.at(0.5), bare.at(0.5)), short(bare.at(0.5)), requests))
}

func (r *report) load(l loadResult) {
	gib := float64(len(l.latencies)) * 1024 / (1 << 30)
	r.single(l.store, fmt.Sprintf("%d clients append 1 KiB, %s; streams: %d", loadClients, l.load.name, l.streams),
		fmt.Sprintf("%.0f/s; p99 %s (bare PUT %s); $%.4f a GiB", float64(len(l.latencies))/l.took.Seconds(),
			short(l.latencies.at(0.99)), short(l.bare.at(0.99)), l.bill.price()/gib))
}

func (r *report) tail(store string, records int, requests int64, l latencies) {
	r.single(store, "read of what was just acknowledged", fmt.Sprintf("%d requests for %d reads, p50 %s", requests, records,
		short(l.at(0.5))))
}

func (r *report) scan(store string, scans, bare []float64) {
	s, b := median(scans), median(bare)
	r.single(store, "cold scan of one stream", fmt.Sprintf("%.0f MB/s, %.0f%% of parallel range GETs", s/1e6, 100*s/b))
}

// median is the middle one of some numbers.
func median(numbers []float64) float64 {
	sorted := slices.Sorted(slices.Values(numbers))
	return sorted[len(sorted)/2]
}

// reading is the cost of one scan's requests, including those that open the engine.
func (r *report) reading(store string, size int64, cost bill) {
	gib := float64(size) / (1 << 30)
	r.single(store, "requests of that scan", fmt.Sprintf("%.0f reads and %.0f others a GiB: $%.5f",
		float64(cost.reads)/gib, float64(cost.writes)/gib, cost.price()/gib))
}

func (r *report) recovery(store string, size int64, took, bare time.Duration) {
	r.single(store, fmt.Sprintf("recovery of %d MiB of WAL", size>>20), fmt.Sprintf("%s, %.2f times a bare upload", short(took), ratio(took, bare)))
}

func (r *report) memory(store string, peak, caches int64) {
	r.single(store, fmt.Sprintf("heap with %d streams under load", manyStreams), fmt.Sprintf("%d MiB; its caches and in-flight limit "+
		"are set to %d MiB", peak>>20, caches>>20))
}

func ratio(a, b time.Duration) float64 { return float64(a) / float64(max(b, 1)) }

func short(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%.0f µs", float64(d)/1e3)
	case d < time.Second:
		return fmt.Sprintf("%.1f ms", float64(d)/1e6)
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "`%s`. A bare PUT is as large as the average WAL object of that load.\n\n", r.command)
	fmt.Fprintf(&b, "| | %s |\n|---|%s\n", strings.Join(r.stores, " | "), strings.Repeat("---|", len(r.stores)))
	for _, what := range r.rows {
		fmt.Fprintf(&b, "| %s |", what)
		for _, store := range r.stores {
			fmt.Fprintf(&b, " %s |", r.cells[[2]string{what, store}])
		}
		b.WriteString("\n")
	}
	return b.String()
}
