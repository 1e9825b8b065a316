package tablethost

import (
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/meta"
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

func (o *Options) maxOpenKeyed() int {
	return max(int(o.Memory.Bytes(memplan.KeyedBuckets)/openKeyedBytes), minOpenKeyed)
}

// admit waits until there is memory for one more primary-key bucket. If callers hold all the open ones it does not wait, since they
// may be waiting for this one. [slotTable.discharge] gives the place back.
func (st *slotTable) admit(ctx context.Context, s *slot) error {
	return limited(ctx, st.admitting, func(ctx context.Context) error {
		for !st.tryAdmit(s) {
			select {
			case <-st.discharged:
			case <-time.After(admitPoll):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
}

func (st *slotTable) tryAdmit(s *slot) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	limit := st.o.maxOpenKeyed()
	full := len(st.admitted) >= limit+limit/2
	if len(st.admitted) >= limit && st.evictOldest(len(st.admitted)+1-limit, full) && full {
		st.warnCrowded()
		return false
	}
	st.admitted[s] = true
	return true
}

// warnCrowded says, now and then, that writes wait for memory. The caller holds st.mu.
func (st *slotTable) warnCrowded() {
	if time.Since(st.crowdedAt) < crowdedInterval {
		return
	}
	st.crowdedAt = time.Now()
	st.o.Log.Warn("more primary-key buckets are written than fit in memory, so writes wait while others close; if this goes on, raise memory-limit",
		"open buckets", len(st.admitted))
}

// evictOldest tells so many buckets to close, at once if urgent. It reports whether any is not held. The caller holds st.mu.
func (st *slotTable) evictOldest(count int, urgent bool) bool {
	var unheld []*slot
	for s := range st.admitted {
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

func (st *slotTable) discharge(s *slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	delete(st.admitted, s)
	signal(st.discharged)
}

func (s *slot) evicting() bool { return !s.evicted.IsZero() && !s.evicted.Before(s.used) }

// evict tells a bucket to close early, unless it is used again. The caller holds slotTable.mu.
func (s *slot) evict(urgent bool) {
	if s.evicting() && (s.urgent || !urgent) {
		return
	}
	s.evicted = time.Now()
	s.urgent = urgent
	signal(s.hurry)
}

// isUrgent reports whether others wait for a bucket to close.
func (st *slotTable) isUrgent(s *slot) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return s.isClosing || (s.evicting() && s.urgent)
}

// expectedKeyed returns how many primary-key buckets will soon share the memory: those that run, and the others of their tables
// without partitions.
func (st *slotTable) expectedKeyed(view *meta.State) (count int) {
	st.mu.Lock()
	defer st.mu.Unlock()
	counted := map[meta.TableID]bool{}
	for id := range st.byID {
		t, exists := view.TableByID(id.Table)
		switch {
		case !exists || t.Kind != meta.PrimaryKeyTable || counted[t.ID]:
		case t.Partitioned:
			count++
		default:
			counted[t.ID] = true
			whole, _ := t.Partition(meta.NoPartition)
			for _, b := range whole.Buckets() {
				if st.o.leader(b) == st.o.NodeID {
					count++
				}
			}
		}
	}
	return count
}
