package topicmove

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

// readBytes is how much is read from the disk or the tier at once.
const readBytes = 4 << 20

// A divergence says why a copy may not continue its disk log. Retrying does not help.
type divergence string

func (d divergence) Error() string { return string(d) }

// cursor copies one partition into one table, in one leader epoch of the disk log. The end of the tablet is its position.
type cursor struct {
	table       meta.TableID
	index       int32
	leaderEpoch int32

	log    *partition.Log
	tablet *logtablet.Tablet
	// verified says that the tablet's last batch is also the log's.
	verified bool
	// resumed says that the tablet has records which were read before this cursor began, perhaps from another replica.
	resumed bool

	pending   *logtablet.Pending
	at        partition.Offsets // of the log when this round began
	endBefore int64             // of the log when the previous round began
	skippedTo int64             // the end of the last range that was deleted before it was copied
	completed uint64            // the version of the fence under which the copy was completed
	progress  movestate.Partition
}

func newCursor(table meta.TableID, index, leaderEpoch int32) *cursor {
	return &cursor{table: table, index: index, leaderEpoch: leaderEpoch, progress: movestate.Partition{Index: index, LeaderEpoch: leaderEpoch}}
}

func (c *cursor) part() string { return fmt.Sprint("partition ", c.index) }

func (c *cursor) attach(log *partition.Log, opened *logtablet.Tablet) {
	if log != c.log {
		c.resumed = opened.LogEnd() > 0
	}
	if log != c.log || opened != c.tablet {
		c.verified = false
		c.pending = nil
		c.completed = 0
	}
	c.log = log
	c.tablet = opened
}

// submit appends the committed batches that the tablet lacks, as long as hasTime says so. It does not wait until they are durable.
func (c *cursor) submit(ctx context.Context, hasTime func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if !c.log.LeadsIn(c.leaderEpoch) {
		return partition.ErrNotLeader
	}
	c.endBefore = c.at.LogEnd
	c.at = c.log.Offsets()
	c.measure()
	if !c.verified {
		if err := c.verify(ctx); err != nil {
			return err
		}
		c.verified = true
	}
	for c.tablet.LogEnd() < c.at.HighWatermark && hasTime() {
		if err := c.copyNext(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *cursor) measure() {
	c.progress.Total = c.at.LogEnd - c.at.LogStart
	c.progress.Copied = min(max(c.tablet.HighWatermark()-c.at.LogStart, 0), c.progress.Total)
}

// verify compares the last batch of the copy with the log, which an unclean election or a power cut may have truncated since.
func (c *cursor) verify(ctx context.Context) error {
	end := c.tablet.LogEnd()
	if end > c.at.LogEnd {
		return divergence(fmt.Sprintf("the log ends at offset %d, but %d were copied", c.at.LogEnd, end))
	}
	if end <= max(c.at.LogStart, c.tablet.LogStart()) {
		return nil
	}
	read, err := c.tablet.Read(ctx, logtablet.ReadRequest{From: end - 1, To: end, MaxBytes: 1})
	if err != nil {
		return err
	}
	if len(read.Batches) == 0 {
		return errors.New("the last batch of its copy is not stored yet")
	}
	originals, err := c.log.ReadBatches(ctx, end-1, c.at.LogEnd, 1)
	if err != nil {
		return err
	}
	copied := batch.Batch(read.Batches[0].Kafka())
	if len(copied) == 0 || !sameBatch(copied, originals[0]) {
		return divergence(fmt.Sprintf("the log has another batch at offset %d than was copied", end-1))
	}
	return nil
}

func sameBatch(a, b batch.Batch) bool { return a.Header() == b.Header() && a.CRC() == b.CRC() }

func (c *cursor) copyNext(ctx context.Context) (err error) {
	next := c.tablet.LogEnd()
	from := max(next, c.log.Offsets().LogStart)
	if from > next {
		c.skippedTo = min(from, c.at.HighWatermark)
	}
	if from >= c.at.HighWatermark { // all that is missing was deleted
		c.pending, err = c.tablet.SkipTo(ctx, c.at.HighWatermark)
		return err
	}
	batches, err := c.log.ReadBatches(ctx, from, c.at.HighWatermark, readBytes)
	if err != nil {
		return err
	}
	if !c.log.LeadsIn(c.leaderEpoch) { // a follower's log may have been truncated under the read
		return partition.ErrNotLeader
	}
	if batches[0].BaseOffset() < next {
		return divergence(fmt.Sprintf("a batch of the log spans offset %d, where the copy ends", next))
	}
	// Replicas are compacted independently. This one may have lost a tombstone or marker whose records the copy has from another.
	if c.resumed && isCompacted(batches, from) {
		return divergence("the copy was interrupted in the compacted part of the log")
	}
	c.pending, err = c.copyBySegment(ctx, batches)
	if errors.Is(err, partition.ErrInvalidTxnState) {
		return divergence(fmt.Sprintf("the marker of a transaction was deleted before it was copied: %v", err))
	}
	return err
}

// copyBySegment gives each batch the age of its segment as its commit time, so that retention removes it no sooner than the disk log
// would have, nor than if it had been written to object storage.
func (c *cursor) copyBySegment(ctx context.Context, batches []batch.Batch) (last *logtablet.Pending, err error) {
	for len(batches) > 0 {
		end, newestMs, err := c.log.SegmentAge(ctx, batches[0].LastOffset())
		if err != nil {
			return last, err
		}
		n := 1
		for n < len(batches) && batches[n].BaseOffset() < end {
			n++
		}
		if last, err = c.tablet.CopyKafka(ctx, newestMs, batches[:n]...); err != nil {
			return nil, err
		}
		batches = batches[n:]
	}
	return last, nil
}

// isCompacted reports whether any offset has no record, between from and the end of the batches.
func isCompacted(batches []batch.Batch, from int64) bool {
	for _, b := range batches {
		if b.BaseOffset() > from || int64(b.Count()) < b.NextOffset()-b.BaseOffset() {
			return true
		}
		from = b.NextOffset()
	}
	return false
}

// finish waits until what was submitted is durable, and completes the copy if the move is fenced.
func (c *cursor) finish(ctx context.Context, move movestate.Move) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ctx = storecatalog.SaveTrimsLater(ctx) // the switch saves them
	if c.pending != nil {
		if move.Fenced {
			c.tablet.Expedite()
		}
		if err := c.pending.Wait(ctx); err != nil {
			return fmt.Errorf("writing to the object store: %w", err)
		}
		c.pending = nil
	}
	// The next leader may still have the range, and the records before it must not come back without it.
	if c.skippedTo > c.tablet.LogStart() && c.skippedTo <= c.tablet.HighWatermark() {
		if err := c.tablet.Trim(ctx, c.skippedTo); err != nil {
			return err
		}
	}
	c.measure()
	if !move.Fenced {
		// A log whose replicas commit nothing would never be complete.
		c.progress.Ready = c.tablet.HighWatermark() >= max(c.at.HighWatermark, c.endBefore)
		return nil
	}
	if c.completed != move.Version {
		done, err := c.complete(ctx)
		if err != nil {
			return err
		}
		if done {
			c.completed = move.Version
		}
	}
	c.progress.Ready = c.completed == move.Version
	return nil
}

// complete gives a copy that has every record of the fenced log its start and its producers, whose batches may be gone.
func (c *cursor) complete(ctx context.Context) (done bool, err error) {
	at, producers, fenced := c.log.Fenced()
	if !fenced || at.LeaderEpoch != c.leaderEpoch || c.tablet.HighWatermark() != at.LogEnd {
		return false, nil
	}
	if err := c.tablet.EnsureInDataStore(ctx, at.LogEnd); err != nil { // the switch removes the log on disk
		return false, err
	}
	if err := c.tablet.SetProducers(ctx, producers); err != nil {
		return false, err
	}
	if at.LogStart > c.tablet.LogStart() {
		err = c.tablet.Trim(ctx, at.LogStart)
	}
	return err == nil, err
}
