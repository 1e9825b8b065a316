package mirrorfetch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

const (
	// localWait bounds how long one partition's disk, replicas or tier may hold up the others.
	localWait = 2 * time.Second
	// reportAfter is longer than a change of leaders, which is not worth reporting.
	reportAfter = 3 * time.Second
)

var retryPolicy = backoff.Policy{Min: 20 * time.Millisecond, Max: 2 * time.Second}

// route is where a partition is fetched from. Any change of it makes a new cursor.
type route struct {
	partition   Partition
	broker      int32
	sourceEpoch int32
	topicID     [16]byte
}

func (r route) fetchFrom(offset int64, maxBytes int32) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = r.partition.Log.Index()
	p.FetchOffset = offset
	p.CurrentLeaderEpoch = r.sourceEpoch
	p.PartitionMaxBytes = maxBytes
	return p
}

// exchange is what a cursor has to know of a fetch besides the answer.
type exchange struct {
	sent time.Time
	// connections is the count of those to the broker when the answer had arrived.
	connections uint64
	// isComplete says that the answer would have had records if there were any.
	isComplete bool
}

// cursor copies one partition along one route. Before its first append, and after every error or new connection, it fetches the last offset that
// the log has once more and compares the batches. Fetches name the source's leader epoch, so that an election there is such an error.
type cursor struct {
	route  route
	log    *partition.Log // the route's
	source readFunc
	status *status
	keys   *keyCheck // the status's

	// The rest belongs to the fetcher of the route's broker.
	positioned  bool
	end         int64       // of the log here
	first       int64       // the source's start, if the log is to begin again there
	unverified  batch.Batch // the log's last batch, until the source has confirmed it
	pending     *partition.Append
	connections uint64 // as of the confirmation, or 0
	// upToDateAt is when the log was last known to have all that the source had, or to be empty. It is zero before that.
	upToDateAt time.Time
	goal       milestone
	// lastWrittenAt is the timestamp of the log's last batch, or zero.
	lastWrittenAt time.Time
}

// offset returns where to fetch from.
func (c *cursor) offset(ctx context.Context) (int64, error) {
	if !c.positioned {
		ctx, cancel := context.WithTimeout(ctx, localWait)
		defer cancel()
		c.end = c.log.Offsets().LogEnd
		last, err := c.log.LastBatch(ctx, c.end)
		if err != nil {
			return 0, err
		}
		c.unverified = last
		c.positioned = true
		c.first = 0
		c.connections = 0
		if last != nil {
			c.lastWrittenAt = time.UnixMilli(last.MaxTimestamp())
		}
	}
	if c.unverified != nil {
		return c.end - 1, nil
	}
	return max(c.end, c.first), nil
}

// outOfRange decides what it means that the source, which has the offsets from start up to end, refused the fetch.
func (c *cursor) outOfRange(start, end int64) error {
	switch {
	case c.end == 0:
		c.first = start
	case start > c.end && c.end < c.route.partition.FirstEnd: // a first copy begins in the segment that expires next
		if err := c.checkNotHeld(); err != nil { // before a fetch of records that could not be stored
			return err
		}
		c.first = start
		c.unverified = nil
	case start > c.end:
		return diverged("the source deleted offsets %d to %d before they were copied", c.end, start-1)
	case end < c.end:
		return diverged("the source ends at offset %d, but %d were copied: it was truncated or re-created", end, c.end)
	case start == c.end:
		c.unverified = nil // nothing is left to compare
	default:
		return kerr.OffsetOutOfRange
	}
	return nil
}

// apply stores the source's answer.
func (c *cursor) apply(ctx context.Context, p *kmsg.FetchResponseTopicPartition, x exchange) error {
	if c.connections != 0 && c.connections != x.connections {
		c.positioned = false
		return nil
	}
	batches, err := split(p.RecordBatches)
	if err != nil {
		return err
	}
	if err := c.verify(ctx, batches, x.isComplete && p.HighWatermark >= c.end); err != nil {
		return err
	}
	if c.unverified == nil {
		c.connections = x.connections
		if err := c.store(ctx, batches, p.LogStartOffset, x.sent); err != nil {
			return err
		}
		c.noteProgress(milestone{offset: p.HighWatermark, sent: x.sent})
		c.status.confirmed(x.sent)
	}
	c.status.fetched(p.HighWatermark, c.end, c.unverified == nil)
	return nil
}

func (c *cursor) verify(ctx context.Context, batches []batch.Batch, nothingThere bool) error {
	if c.unverified == nil {
		return nil
	}
	compacted := c.log.Config().CleanupPolicy.Compacts()
	for _, b := range batches {
		if b.NextOffset() < c.end {
			continue
		}
		if err := compare(c.unverified, b, compacted); err != nil {
			return err
		}
		if b.BaseOffset() >= c.end {
			return c.acceptCompacted(ctx)
		}
		c.unverified = nil
		return nil
	}
	if compacted && nothingThere {
		return c.acceptCompacted(ctx)
	}
	return nil
}

// acceptCompacted goes on although the source no longer has the last batch. It may also have lost that batch, so the keys are compared.
func (c *cursor) acceptCompacted(ctx context.Context) error {
	err := c.keys.require(ctx, c.end)
	if err == nil {
		c.unverified = nil
	}
	return err
}

func (c *cursor) position() partition.MirrorPosition {
	return partition.MirrorPosition{LeaderEpoch: c.route.partition.LeaderEpoch, LogEnd: c.end}
}

// checkNotHeld returns an error while a hold keeps any record of the log, so that a first copy cannot begin again.
func (c *cursor) checkNotHeld() error {
	at, hold := c.log.Offsets(), c.log.Hold()
	if at.LogStart >= c.end || !hold.Keeps(c.end, 0) {
		return nil
	}
	reason := HoldReason(hold.IgnoresSize)
	if at.LastStable < at.HighWatermark && !hold.IgnoresSize {
		reason += fmt.Sprintf("; an ingestion cannot pass the open transaction at offset %d, so delete the ingestion or promote with --force",
			at.LastStable)
	}
	return fmt.Errorf("the source's log start has overtaken the first copy, which must delete offsets %d to %d to go on; %s",
		at.LogStart, c.end-1, reason)
}

// startAt deletes the records of the log, all of which the source has deleted too, unless some are held.
func (c *cursor) startAt(start int64) error {
	if err := c.checkNotHeld(); err != nil {
		return err
	}
	err := c.log.StartMirrorAt(c.position(), start)
	if errors.Is(err, partition.ErrInvalidTxnState) {
		return diverged("the source deleted offsets %d to %d before they were copied: %v", c.end, start-1, err)
	}
	if err == nil {
		c.end = start
	}
	return err
}

func (c *cursor) store(ctx context.Context, batches []batch.Batch, sourceStart int64, sent time.Time) error {
	if start := max(c.first, sourceStart); c.first > c.end || (c.end == 0 && start > 0) {
		if err := c.startAt(start); err != nil {
			return err
		}
	}
	batches, err := from(batches, c.end)
	if err != nil {
		return err
	}
	if c.log.Offsets().LogStart >= c.end { // no tombstone or marker concerns an empty log
		c.upToDateAt = sent
	} else if err := c.checkGap(ctx, batches, sourceStart); err != nil {
		return err
	}
	if len(batches) > 0 {
		if err := c.append(ctx, batches); err != nil {
			return err
		}
	}
	return c.followStart(sourceStart)
}

// followStart deletes what the source has deleted, except for held records. The source does not know of the jobs here, and does not say
// why it has deleted a record.
func (c *cursor) followStart(sourceStart int64) error {
	at := c.log.Offsets()
	start := min(sourceStart, at.HighWatermark)
	if start <= at.LogStart {
		return nil
	}
	if hold := c.log.Hold(); hold.Keeps(start, 0) {
		start = hold.From
	}
	if start <= at.LogStart {
		return nil
	}
	_, err := c.log.Trim(start)
	return err
}

// append waits for the previous append first, so that a fetch overlaps one sync but the leader does not outrun its followers.
func (c *cursor) append(ctx context.Context, batches []batch.Batch) (err error) {
	ctx, cancel := context.WithTimeout(ctx, localWait)
	defer cancel()
	if c.pending != nil {
		if err := c.pending.Wait(ctx); err != nil {
			if ctx.Err() == nil {
				c.pending = nil
			}
			return fmt.Errorf("waiting for the disk and the replicas here: %w", err)
		}
	}
	c.pending, err = c.log.AppendMirrored(ctx, c.position(), batches)
	if errors.Is(err, partition.ErrInvalidTxnState) {
		return diverged("the source no longer has the marker of a transaction that was copied: %v", err)
	}
	if err == nil {
		last := batches[len(batches)-1]
		c.end = last.NextOffset()
		c.lastWrittenAt = time.UnixMilli(last.MaxTimestamp())
	}
	return err
}
