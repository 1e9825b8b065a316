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

// cursor copies one partition along one route. Before its first append, and after every error, it fetches the last offset that
// the log has once more and compares the batches. Fetches name the source's leader epoch, so that an election there is such an error.
type cursor struct {
	route  route
	log    *partition.Log // the route's
	status *status

	// The rest belongs to the fetcher of the route's broker.
	positioned bool
	end        int64       // of the log here
	first      int64       // where to fetch while the log never had a record
	unverified batch.Batch // the log's last batch, until the source has confirmed it
	pending    *partition.Append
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

// apply stores the source's answer. complete says that the answer would have had records if there were any.
func (c *cursor) apply(ctx context.Context, p *kmsg.FetchResponseTopicPartition, complete bool) error {
	batches, err := split(p.RecordBatches)
	if err != nil {
		return err
	}
	if err := c.verify(batches, complete && p.HighWatermark >= c.end); err != nil {
		return err
	}
	if c.unverified == nil {
		if err := c.store(ctx, batches, p.LogStartOffset); err != nil {
			return err
		}
	}
	c.status.fetched(p.HighWatermark, c.end, c.unverified == nil)
	return nil
}

func (c *cursor) verify(batches []batch.Batch, nothingThere bool) error {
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
		c.unverified = nil
		return nil
	}
	if compacted && nothingThere {
		c.unverified = nil
	}
	return nil
}

func (c *cursor) store(ctx context.Context, batches []batch.Batch, sourceStart int64) error {
	if start := max(c.first, sourceStart); c.end == 0 && start > 0 {
		if err := c.log.StartMirrorAt(c.route.partition.LeaderEpoch, start); err != nil {
			return err
		}
		c.end = start
	}
	batches, err := from(batches, c.end)
	if err != nil {
		return err
	}
	if len(batches) > 0 {
		if err := c.append(ctx, batches); err != nil {
			return err
		}
	}
	at := c.log.Offsets()
	if start := min(sourceStart, at.HighWatermark); start > at.LogStart {
		_, err = c.log.Trim(start)
	}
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
	c.pending, err = c.log.AppendMirrored(ctx, partition.MirrorPosition{LeaderEpoch: c.route.partition.LeaderEpoch, LogEnd: c.end}, batches)
	if errors.Is(err, partition.ErrInvalidTxnState) {
		return diverged("the source no longer has the marker of a transaction that was copied: %v", err)
	}
	if err == nil {
		c.end = batches[len(batches)-1].NextOffset()
	}
	return err
}
