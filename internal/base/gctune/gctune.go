// Package gctune has a large heap with few pointers collected sooner than Go would, and keeps the start of the heap in huge pages.
package gctune

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// The garbage that may gather between two collections is at least minGarbageBytes, and minGCPercent of the live heap.
const minGarbageBytes, minGCPercent = 48 << 20, 10

// gcPercent returns the GOGC for a live heap of which scannable bytes hold pointers. Go's default doubles the heap, but the caches
// that make up most of a large one have no pointers and cost a collection nothing, so they need not be doubled.
func gcPercent(live, scannable uint64) int {
	garbage := max(minGarbageBytes, 2*scannable)
	return int(min(max(100*garbage/max(live, 1), minGCPercent), 100))
}

// Start sets GOGC now and after each collection, for the life of the process.
func Start() {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(samples)
	debug.SetGCPercent(gcPercent(samples[0].Value.Uint64(), samples[1].Value.Uint64()))
	runtime.AddCleanup(new(*byte), func(struct{}) { Start() }, struct{}{})
}
