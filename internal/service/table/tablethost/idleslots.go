package tablethost

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// lookUp returns what is remembered of an idle bucket, and its slot or nil. An idle bucket that has a slot is being closed.
func (st *slotTable) lookUp(id meta.BucketID) (known idleBucket, isIdle bool, s *slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	known, isIdle = st.idle[id]
	return known, isIdle, st.byID[id]
}

func (st *slotTable) isIdle(id meta.BucketID) bool {
	_, isIdle, _ := st.lookUp(id)
	return isIdle
}

// rememberIdle does nothing if the bucket has been started or moved meanwhile.
func (st *slotTable) rememberIdle(id meta.BucketID, known idleBucket) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.byID[id] == nil && st.o.leads(st.o.Meta.View(), id) {
		st.idle[id] = known
	}
}

func (st *slotTable) forgetIdle(id meta.BucketID) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.byID[id] == nil { // one that is closing needs its entry
		delete(st.idle, id)
	}
}

// describeIdle is [Host.Idle].
func (st *slotTable) describeIdle(id meta.BucketID) (summary logtablet.Summary, leaderEpoch int32, ok bool) {
	known, stopped, running := st.lookUp(id)
	closing := stopped && running != nil
	view := st.o.Meta.View()
	b, exists := view.Bucket(id)
	s, _ := view.Stream(b.Stream)
	if exists && closing { // closing wakes the bucket's tails before the metadata shows it, and they must not open it again
		return known.Summary, int32(max(s.Epoch, 0)), true
	}
	if !exists || s.Opened || !view.OpensOnDemand(id.Table) {
		return summary, 0, false
	}
	summary, ok = logtablet.StoredSummary(tablecatalog.Snapshots{Log: st.o.Meta}, id.WriterSnapshotKey(), view.LogStart(id), s.End)
	return summary, int32(max(s.Epoch, 0)), ok
}

func (st *slotTable) untilIdle(s *slot, limit time.Duration) time.Duration {
	st.mu.Lock()
	defer st.mu.Unlock()
	return s.untilIdle(limit)
}

// stopUnused stops a slot and remembers its bucket as idle, unless that was used within limit or has rows that are not durable.
func (st *slotTable) stopUnused(s *slot, b *Bucket, limit time.Duration, r logtablet.Retention) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	if s.untilIdle(limit) > 0 || b.Log.HighWatermark() < b.Log.LogEnd() {
		return false
	}
	s.slotState = slotState{}
	s.stop()
	closed := idleBucket{Summary: b.Log.Summary(), retained: r}
	if !s.used.IsZero() && !s.evicting() {
		closed.unusedAt = time.Now()
	}
	st.idle[s.id] = closed
	return true
}

// hasTooManyOpen reports whether the open buckets exceed their share of the memory. A backfill can open thousands within idleTime.
func (st *slotTable) hasTooManyOpen() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return int64(len(st.byID))*openBucketBytes > st.o.Memory.Bytes(memplan.OpenBuckets)
}

// awaitClosed waits for a bucket that is being closed as idle, which [Host.Bucket] would open again.
func (st *slotTable) awaitClosed(ctx context.Context, id meta.BucketID) error {
	_, stopped, s := st.lookUp(id)
	if !stopped || s == nil {
		return nil
	}
	select {
	case <-s.done:
	case <-time.After(openWait):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// visit opens a bucket, which applies its retention and closes again unless a caller uses it.
func (st *slotTable) visit(ctx context.Context, id meta.BucketID) {
	st.mu.Lock()
	st.ensure(id)
	s := st.byID[id]
	st.mu.Unlock()
	for timeout := time.After(visitTimeout); s != nil; {
		st.mu.Lock()
		var changed <-chan struct{}
		if st.byID[id] == s && s.err == nil && s.used.IsZero() {
			changed = st.await(id)
		}
		st.mu.Unlock()
		if changed == nil { // the slot has ended, or goes on by itself
			return
		}
		select {
		case <-changed:
		case <-timeout:
			return
		case <-ctx.Done():
			return
		}
	}
}

// endVisit keeps a bucket that only a sweep has opened for as long as one that a caller has used, and lets the sweep go on.
func (st *slotTable) endVisit(s *slot) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if s.used.IsZero() {
		s.used = time.Now()
		st.wakeAwaiting(s.id)
	}
}

// untilIdle returns how long a bucket stays open if nobody uses it. The caller holds slotTable.mu.
func (s *slot) untilIdle(limit time.Duration) time.Duration {
	switch {
	case s.holders > 0:
		return limit
	case s.used.IsZero(), s.isClosing:
		return 0
	case s.evicting() && s.urgent:
		return 0
	case s.evicting(): // a bucket that is polled stays open
		limit = logtablet.MinRetentionInterval
	}
	return limit - time.Since(s.used)
}
