package mirrorfetch

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Compaction in the source removes a tombstone or a marker delete.retention.ms after the records that it affects. If this log has such
// a record and comes too late, all that it sees is a gap in the offsets. Most gaps are harmless, so a cursor finds out:
//
//   - A gap hides nothing if the log was up to date a short time ago.
//   - A marker is there as long as a batch of its transaction is, which one read shows. That is checked before the append, since the
//     producer's next marker would otherwise end the wrong transaction.
//   - A missed tombstone shows only when the keys are compared, which waits until the log has caught up. See keys.go.

// probeBytes is enough, since the first batch that is read usually answers the question.
const probeBytes = 16 << 10

// milestone is the source's high watermark in the answer to a fetch that was sent at a time.
type milestone struct {
	offset int64
	sent   time.Time
}

// noteProgress moves upToDateAt to the last time at which the source had no more than the log has now.
func (c *cursor) noteProgress(latest milestone) {
	if c.end >= c.goal.offset {
		if c.goal.sent.After(c.upToDateAt) {
			c.upToDateAt = c.goal.sent
		}
		c.goal = latest
	}
	if c.end >= latest.offset {
		c.upToDateAt = latest.sent
	}
}

// isRecent reports whether the source still has every tombstone and marker that it has got since a time. A pass of compaction starts
// their retention before it removes what they affect, so half of the retention is left for that pass.
func (c *cursor) isRecent(t time.Time) bool {
	return !t.IsZero() && time.Since(t).Abs().Milliseconds() < c.log.Config().DeleteRetentionMs/2
}

// checkGap precedes the append of batches.
func (c *cursor) checkGap(ctx context.Context, batches []batch.Batch, sourceStart int64) error {
	gap := firstGap(batches, c.end)
	if gap < 0 || c.isRecent(c.upToDateAt) {
		return nil
	}
	if err := c.checkMarkers(ctx, batches[:gap], sourceStart); err != nil {
		return err
	}
	return c.keys.require(ctx, batches[len(batches)-1].NextOffset())
}

// firstGap returns the index of the first batch before or in which offsets are missing, or -1.
func firstGap(batches []batch.Batch, next int64) int {
	for i, b := range batches {
		if b.NextOffset()-next != int64(b.Count()) {
			return i
		}
		next = b.NextOffset()
	}
	return -1
}

// checkMarkers returns a [divergence] if a gap may have had the marker of a transaction that is open here.
func (c *cursor) checkMarkers(ctx context.Context, beforeGap []batch.Batch, sourceStart int64) error {
	if c.isRecent(c.lastWrittenAt) { // the marker was written later
		return nil
	}
	producers, err := c.log.Producers()
	if err != nil {
		return err
	}
	for _, p := range producers {
		ends := func(b batch.Batch) bool { return b.ProducerID() == p.ID && b.Header().IsControl() }
		if p.TxnStart < 0 || slices.ContainsFunc(beforeGap, ends) {
			continue
		}
		found, err := c.sourceHasBatchOf(ctx, p.ID, max(p.TxnStart, sourceStart))
		if err != nil {
			return fmt.Errorf("looking for an open transaction in the source: %w", err)
		}
		if !found {
			return diverged("the source has compacted the transaction that begins at offset %d, and may have removed its marker before "+
				"that was copied: the mirror was behind for too long (delete.retention.ms)", p.TxnStart)
		}
	}
	return nil
}

// sourceHasBatchOf looks at the offsets from one on that the log has copied.
func (c *cursor) sourceHasBatchOf(ctx context.Context, producerID, offset int64) (bool, error) {
	for maxBytes := int32(probeBytes); offset < c.end; maxBytes = partitionBytes {
		p, err := c.source(ctx, offset, partition.ReadUncommitted, maxBytes)
		if err != nil {
			return false, err
		}
		batches, err := split(p.RecordBatches)
		if err != nil || len(batches) == 0 {
			return false, err
		}
		if slices.ContainsFunc(batches, func(b batch.Batch) bool { return b.ProducerID() == producerID && b.BaseOffset() < c.end }) {
			return true, nil
		}
		offset = max(batches[len(batches)-1].NextOffset(), offset+1)
	}
	return false, nil
}
