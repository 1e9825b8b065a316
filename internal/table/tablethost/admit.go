package tablethost

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
)

// The primary-key buckets that open on demand are bounded by their share of the memory. Above it, those that were used least recently
// close once they have been unused for a second. Half as many again may be open, and further ones wait until some have closed.
const (
	openKeyedBytes = 1 << 20 // the least memory that an open primary-key bucket takes
	minOpenKeyed   = 64
	// readersFraction bounds the readers of idle buckets in proportion.
	readersFraction = 2
	// admitPoll is how often a waiting bucket looks whether others have been released.
	admitPoll = 50 * time.Millisecond
	// crowdedInterval is the least time between two warnings about such waits.
	crowdedInterval = 10 * time.Minute
)

func (h *Host) maxOpenKeyed() int {
	return max(int(h.o.Memory.Bytes(memplan.KeyedBuckets)/openKeyedBytes), minOpenKeyed)
}

// admit waits until there is memory for one more primary-key bucket. If callers hold all the open ones it does not wait, since they
// may be waiting for this one. [Host.discharge] gives the place back.
func (h *Host) admit(ctx context.Context, s *slot) error {
	return limited(ctx, h.admitting, func(ctx context.Context) error {
		for !h.tryAdmit(s) {
			select {
			case <-h.discharged:
			case <-time.After(admitPoll):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
}

func (h *Host) tryAdmit(s *slot) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	limit := h.maxOpenKeyed()
	full := len(h.admitted) >= limit+limit/2
	if len(h.admitted) >= limit && h.evictOldest(len(h.admitted)+1-limit, full) && full {
		h.warnCrowded()
		return false
	}
	h.admitted[s] = true
	return true
}

// warnCrowded says, now and then, that writes wait for memory. The caller holds h.mu.
func (h *Host) warnCrowded() {
	if time.Since(h.crowdedAt) < crowdedInterval {
		return
	}
	h.crowdedAt = time.Now()
	h.o.Log.Warn("more primary-key buckets are written than fit in memory, so writes wait while others close; if this goes on, raise memory-limit",
		"open buckets", len(h.admitted))
}

// evictOldest tells so many buckets to close, at once if urgent. It reports whether any is not held. The caller holds h.mu.
func (h *Host) evictOldest(count int, urgent bool) bool {
	var unheld []*slot
	for s := range h.admitted {
		if s.holders == 0 {
			unheld = append(unheld, s)
		}
	}
	slices.SortFunc(unheld, func(a, b *slot) int { return a.used.Compare(b.used) })
	for _, s := range unheld[:min(count, len(unheld))] {
		if s.open != nil {
			s.evict(urgent)
		}
	}
	return len(unheld) > 0
}

func (h *Host) discharge(s *slot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.admitted, s)
	signal(h.discharged)
}

func (s *slot) evicting() bool { return !s.evicted.IsZero() && !s.evicted.Before(s.used) }

// evict tells a bucket to close early, unless it is used again. The caller holds Host.mu.
func (s *slot) evict(urgent bool) {
	if s.evicting() && (s.urgent || !urgent) {
		return
	}
	s.evicted = time.Now()
	s.urgent = urgent
	signal(s.hurry)
}

// isUrgent reports whether others wait for a bucket to close.
func (h *Host) isUrgent(s *slot) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return s.evicting() && s.urgent
}
