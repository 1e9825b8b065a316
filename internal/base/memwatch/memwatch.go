// Package memwatch reports a process whose memory in use does not fit the Go runtime's limit. The runtime itself says nothing then: it
// collects garbage almost without a pause, and exceeds the limit.
package memwatch

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	interval = 5 * time.Second
	// The limit is too low after so many samples in a row at highPercent of it, and until one is below lowPercent.
	samplesInARow           = 3
	highPercent, lowPercent = 90, 80
)

// Usage is a sample in bytes.
type Usage struct {
	// Needed is what the runtime holds apart from garbage and free memory.
	Needed uint64
	// Limit is 0 if there is none.
	Limit uint64
}

// Sample returns the usage of this process as of its last garbage collection.
func Sample() Usage {
	samples := []metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	u := Usage{Limit: samples[0].Value.Uint64(), Needed: samples[1].Value.Uint64() + samples[2].Value.Uint64()}
	for _, s := range samples[3:] {
		u.Needed -= s.Value.Uint64()
	}
	if u.Limit == math.MaxInt64 {
		u.Limit = 0
	}
	return u
}

// Watcher is safe for concurrent use. The zero value is ready.
type Watcher struct {
	warning atomic.Pointer[string] // nil while the limit suffices
}

// Run takes samples until ctx ends, and logs when the limit becomes too low and when it suffices again. Without a limit it returns
// at once.
func (w *Watcher) Run(ctx context.Context, sample func() Usage, log *slog.Logger) {
	if sample().Limit == 0 {
		return
	}
	for high := 0; backoff.Sleep(ctx, interval) == nil; {
		u := sample()
		high++
		if u.Needed < u.Limit/100*highPercent {
			high = 0
		}
		switch {
		case high >= samplesInARow:
			warning := fmt.Sprintf("the server needs %d MiB, too much for its memory limit of %d MiB, and is slowed by garbage collection; raise memory-limit",
				u.Needed>>20, u.Limit>>20)
			if w.warning.Swap(&warning) == nil {
				log.Warn(warning)
			}
		case u.Needed < u.Limit/100*lowPercent:
			if w.warning.Swap(nil) != nil {
				log.Info("the server is within its memory limit again")
			}
		}
	}
}

// Warnings returns what readiness should report.
func (w *Watcher) Warnings() []string {
	if warning := w.warning.Load(); warning != nil {
		return []string{*warning}
	}
	return nil
}
