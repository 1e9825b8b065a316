package view

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// pollInterval returns how long a view that last had work at a time waits before it looks for more.
func pollInterval(workedAt time.Time) time.Duration {
	return min(max(time.Since(workedAt)/10, minPoll), maxPoll)
}

// openPositions returns those of the sources that can get rows without a change of the metadata.
func openPositions(sources map[string]observed) []position {
	var open []position
	for _, source := range sources {
		if source.isOpen {
			open = append(open, source.position)
		}
	}
	return open
}

// awaitRows waits until a complete view may have work again. It compares only the ends of buckets, which costs a fraction of an attempt.
func (w *worker) awaitRows(ctx context.Context, workedAt time.Time, open []position, changed <-chan struct{}) {
	for {
		poll := pollInterval(workedAt)
		// Idle views look at the same moments, because waking the process costs more than a look.
		untilNext := poll - time.Duration(time.Now().UnixNano())%poll
		select {
		case <-time.After(untilNext):
		case <-w.wake:
			return
		case <-ctx.Done():
			return
		}
		now := w.o.Now()
		if !w.observer.hasSameEnds(ctx, open) {
			return
		}
		select {
		case <-changed:
			return
		default:
			w.completeAt = now
		}
	}
}

// hasSameEnds is also false after an error, which the next attempt then reports.
func (ob *observer) hasSameEnds(ctx context.Context, positions []position) bool {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	for _, p := range positions {
		for b, known := range p.Buckets {
			end, err := ob.o.Tables.Buckets.HighWatermark(ctx, p.id(b))
			if err != nil || end != known.End {
				return false
			}
		}
	}
	return true
}
