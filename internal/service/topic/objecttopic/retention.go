package objecttopic

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

const (
	// retainAtOnce is how many partitions wait for the object store and the metadata together.
	retainAtOnce = 16
	// scanTime is how long a round reads one partition's batches for their timestamps. The next round goes on from there.
	scanTime = callTimeout / 2
)

// unexpired is a batch whose timestamp stopped retention.
type unexpired struct {
	offset, timestamp int64
	generation        uint64 // of compaction, which may remove it
}

func (h *Host) runRetention() {
	ctx, tick := h.o.Env.Life, time.Tick(cmp.Or(h.o.RetentionCheck, 5*time.Minute))
	for {
		select {
		case <-tick:
			h.prune()
			h.retainAll(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// retainAll finds every new log start before it trims, so that one upload serves all trims into the write-ahead log.
func (h *Host) retainAll(ctx context.Context) {
	var logs []*tabletBackend
	for log := range h.All() {
		h.mu.Lock()
		if l := h.logs[partitionID{log.TopicID(), log.Index()}]; l != nil {
			logs = append(logs, l.tabletBackend)
		}
		h.mu.Unlock()
	}
	starts := make([]int64, len(logs))
	errs := make([]error, len(logs))
	if parallel.Each(ctx, len(logs), retainAtOnce, func(i int) { starts[i], errs[i] = logs[i].retentionOffset(ctx) }) != nil {
		return
	}
	_ = parallel.Each(ctx, len(logs), retainAtOnce, func(i int) { // it fails only when the node stops
		l, err := logs[i], errs[i]
		if err == nil {
			err = l.retainFrom(ctx, starts[i])
		}
		if err == nil && h.o.Events.Maintained != nil {
			h.o.Events.Maintained(l.log.Topic(), l.log.Index(), partition.Retaining)
		}
		if err != nil && ctx.Err() == nil && l.tablet.Err() == nil && !errors.Is(err, logtablet.ErrOffsetOutOfRange) { // or a trim overtook it
			h.o.Events.MaintenanceFailed(partition.MaintenanceFailed{Topic: l.log.Topic(), Partition: l.log.Index(), Doing: partition.Retaining, Err: err})
		}
	})
}

func (b *tabletBackend) retainFrom(ctx context.Context, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return b.tablet.RetainFrom(storecatalog.SaveTrimsLater(ctx), offset)
}

// retentionOffset returns the first offset that the topic's retention keeps. It keeps what is not delivered yet. A changelog follows
// the retention of its table instead. One goroutine calls it at a time.
func (b *tabletBackend) retentionOffset(ctx context.Context) (int64, error) {
	c := b.log.Config()
	if b.readOnly() || !c.CleanupPolicy.Deletes() {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	hold := b.log.Hold()
	bySize, err := b.offsetBySize(ctx, hold.SizeLimit(c.RetentionBytes))
	if err != nil {
		return 0, err
	}
	byAge, err := b.offsetByAge(ctx, c.RetentionMs)
	if err != nil {
		return 0, err
	}
	byAge = min(byAge, b.tablet.HeldFrom(hold.From, hold.Bytes))
	due, err := b.AdvanceDeliveryWatermark(b.now())
	return min(max(bySize, byAge), due.Watermark), err
}

// offsetBySize keeps batches of one commit time together. A move gives one to all batches of a segment, which then stay for as long
// as they would have on disk.
func (b *tabletBackend) offsetBySize(ctx context.Context, bytes int64) (int64, error) {
	if bytes == 0 { // which a tablet takes for no limit
		return b.tablet.HighWatermark(), nil
	}
	start := b.tablet.LogStart()
	offset, err := b.tablet.RetentionOffset(ctx, logtablet.Retention{Bytes: bytes})
	if err != nil || offset <= start || offset == b.tablet.HighWatermark() {
		return offset, err
	}
	return b.tablet.FirstCommittedWith(ctx, offset)
}

// offsetByAge returns the first batch whose commit time or largest timestamp is within the retention.
func (b *tabletBackend) offsetByAge(ctx context.Context, retentionMs int64) (int64, error) {
	now, start := b.now().UnixMilli(), b.tablet.LogStart()
	if retentionMs < 0 || retentionMs >= now { // a longer one expires nothing, and may overflow
		return start, nil
	}
	cutoff := now - retentionMs
	if u := b.unexpired; u.offset == start && u.timestamp >= cutoff && u.generation == b.cleaning.generation.Load() {
		return start, nil
	}
	end := b.tablet.HighWatermark()
	if retentionMs > 0 { // 0 is no limit to a tablet
		var err error
		if end, err = b.tablet.RetentionOffset(ctx, logtablet.Retention{Age: time.Duration(retentionMs) * time.Millisecond}); err != nil {
			return 0, err
		}
	}
	if end <= start {
		return start, nil
	}
	ceiling, err := b.ceilingBefore(ctx, end)
	if err != nil || ceiling < cutoff {
		return end, err
	}
	if start, err = b.searchCeiling(ctx, start, end, cutoff); err != nil {
		return 0, err
	}
	return b.firstUnexpired(ctx, start, end, cutoff)
}

// firstUnexpired returns the first batch of [from, to) with a timestamp of at least cutoff, or where it stopped looking. It is the
// one at from, unless the ceilings come from a record that was deleted.
func (b *tabletBackend) firstUnexpired(ctx context.Context, from, to, cutoff int64) (int64, error) {
	generation := b.cleaning.generation.Load()
	for began := time.Now(); from < to && time.Since(began) < scanTime; {
		stored, _, err := b.probe(ctx, from)
		if err != nil {
			return 0, err
		}
		records, err := b.kafkaBatch(ctx, nil, stored)
		if err != nil {
			return 0, err
		}
		if records != nil && records.MaxTimestamp() >= cutoff {
			b.unexpired = unexpired{offset: from, timestamp: records.MaxTimestamp(), generation: generation}
			break
		}
		from = stored.Header().End()
	}
	return min(from, to), nil
}
