package objecttopic

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/compact"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// throttleBytes is how much a pass reads and writes between two calls of its throttle.
const throttleBytes = 256 << 10

// Compact is called by [partition.Log.Compact], by one goroutine at a time. It runs the pass of a log on disk over the tablet's
// batches. After an error or a crash the oldest of them may be compacted, and the next pass begins again.
func (b *tabletBackend) Compact(ctx context.Context, o kafkalog.CompactionOptions) (kafkalog.CompactionResult, error) {
	if b.readOnly() {
		return kafkalog.CompactionResult{}, nil
	}
	result, err := b.compact(ctx, o)
	if err = b.translate("compact", err); overtaken(err) || (err != nil && b.tablet.Err() != nil) {
		return kafkalog.CompactionResult{Stale: true}, nil
	}
	return result, err
}

func (b *tabletBackend) compact(ctx context.Context, o kafkalog.CompactionOptions) (result kafkalog.CompactionResult, err error) {
	rules, work, err := b.planPass(ctx, o)
	if err != nil || !work {
		return result, err
	}
	c := cleaner{tabletBackend: b, ctx: ctx, options: o, pass: compact.NewPass(rules), dirtyFrom: rules.From}
	if err := c.index(); err != nil {
		return result, err
	}
	result.BytesBefore, result.BytesAfter, err = b.tablet.Replace(ctx, c.pass.End, c.filter)
	b.cleaning.generation.Add(1)
	if err == nil {
		err = b.tablet.FinishCompaction(ctx, logtablet.Compaction{CleanBelow: c.pass.End, LastHorizon: c.pass.LastHorizon})
	}
	if err != nil {
		return kafkalog.CompactionResult{}, err
	}
	if c.pass.End == rules.To { // otherwise the offset map was full, and the next pass goes on at once
		b.cleaning.mu.Lock()
		b.cleaning.notBefore = b.now().Add(b.cleaning.pause)
		b.cleaning.mu.Unlock()
	}
	result.Installed = true
	result.CleanBelow = c.pass.End
	return result, nil
}

// planPass finds the range of a pass, and reports whether there is anything to do.
func (b *tabletBackend) planPass(ctx context.Context, o kafkalog.CompactionOptions) (rules compact.Options, work bool, err error) {
	c, now := b.log.Config(), o.Now.UnixMilli()
	b.cleaning.mu.Lock()
	from, to, err := b.dirtyRangeLocked(ctx, c, now)
	// Shared objects were split up to there for all the logs that were due. Going further would split them again for each.
	if planned := b.cleaning.planned; planned > 0 {
		to = max(from, min(to, planned))
	}
	b.cleaning.planned = 0
	b.cleaning.mu.Unlock()
	expired := b.horizonPassed(b.tablet.Compaction(), now)
	if err != nil || (to == from && !expired) {
		return rules, false, err
	}
	if to, err = b.tablet.PrepareReplace(ctx, to); err != nil || to < from || (to == from && !expired) {
		return rules, false, err
	}
	rules = compact.Options{
		From: from, To: to, Now: now, Horizon: now + min(c.DeleteRetentionMs, math.MaxInt64-now),
		MapBytes: cmp.Or(o.MapBytes, kafkalog.DefaultCompactionMapBytes),
		Limits:   batch.Limits{MaxRecordBytes: int64(c.MaxDecompressedMessageBytes)}, Aborted: b.tablet.Aborted().InRange(0, to),
	}
	for _, p := range b.tablet.Producers() {
		rules.Producers = append(rules.Producers, p.ProducerSnapshotEntry)
	}
	return rules, true, nil
}

// cleaner does the I/O of a pass.
type cleaner struct {
	*tabletBackend
	ctx       context.Context
	options   kafkalog.CompactionOptions
	pass      *compact.Pass
	dirtyFrom int64
	unmetered int // bytes that the throttle has not been told of
}

// index shows the pass the dirty batches, until its offset map is full.
func (c *cleaner) index() error {
	for at := c.dirtyFrom; at < c.pass.End; {
		read, err := c.tablet.Read(c.ctx, logtablet.ReadRequest{From: at, To: c.pass.End, MaxBytes: maxReadBytes})
		if err != nil {
			return err
		}
		for _, stored := range read.Batches {
			if stored.Header().BaseOffset >= c.pass.End {
				break
			}
			if err := c.indexBatch(stored); err != nil {
				return fmt.Errorf("batch at offset %d: %w", stored.Header().BaseOffset, err)
			}
		}
		at = read.Next
	}
	c.pass.EndIndexing()
	return nil
}

func (c *cleaner) indexBatch(stored arrowbatch.Batch) error {
	records, err := c.kafkaBatch(c.ctx, nil, stored)
	if err != nil || records == nil || records.BaseOffset() >= c.pass.End {
		return err
	}
	h := records.Header()
	if _, err := c.pass.Index(records, &h); err != nil {
		return err
	}
	return c.throttle(len(stored))
}

// filter is a [logtablet.Filter].
func (c *cleaner) filter(stored arrowbatch.Batch, from int64, required bool) (arrowbatch.Batch, error) {
	h := stored.Header()
	kept, err := c.survivors(stored)
	switch {
	case err != nil:
		return nil, fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
	case kept.Batch == nil && !required:
		return nil, c.throttle(len(stored))
	case !kept.Changed && from == h.BaseOffset:
		return stored, c.throttle(len(stored))
	}
	ceiling, err := c.format.ceiling(stored)
	if err != nil {
		return nil, err
	}
	h.Rows = int32(h.End() - from)
	h.BaseOffset = from
	out, err := arrowbatch.WrapKafka(h, ceiling, kept.Batch)
	if err != nil {
		return nil, err
	}
	return out, c.throttle(len(stored) + len(out))
}

// survivors returns what remains of the Kafka batch in a stored one.
func (c *cleaner) survivors(stored arrowbatch.Batch) (compact.Filtered, error) {
	records, err := c.kafkaBatch(c.ctx, nil, stored)
	if err != nil || records == nil || records.BaseOffset() >= c.pass.End {
		return compact.Filtered{Batch: records}, err
	}
	h := records.Header()
	// The aborts of dirty markers are still listed. Without its marker, one would hide its producer's later transactions.
	return c.pass.Filter(records, &h, h.IsControl() && h.BaseOffset >= c.dirtyFrom)
}

func (c *cleaner) throttle(bytes int) error {
	c.unmetered += bytes
	if c.unmetered < throttleBytes || c.options.Throttle == nil {
		return c.ctx.Err()
	}
	bytes = c.unmetered
	c.unmetered = 0
	return c.options.Throttle(c.ctx, bytes)
}
