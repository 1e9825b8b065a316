package topictable

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// reopenWait is how long a reader waits for a bucket that is opening or closing.
const reopenWait = 30 * time.Second

var reopenBackoff = backoff.Policy{Min: 2 * time.Millisecond, Max: 250 * time.Millisecond}

// countingSource is a [topicLog] or a [typedLog].
type countingSource interface {
	tableservice.Source
	tableservice.Counter
}

// changelogSource is a partition of a changelog topic. Its log is replaced whenever the table's bucket opens or closes, and the
// reader goes on with the next one.
type changelogSource struct {
	topics    topics
	topic     *backend.Topic // when the reader began
	log       *partition.Log
	newSource func(*partition.Log) countingSource
}

// retry calls f with the current log. It gives up when the partition has another leader.
func (c *changelogSource) retry(ctx context.Context, f func(countingSource) error) error {
	index := c.log.Index()
	err := f(c.newSource(c.log))
	deadline := time.Now().Add(reopenWait)
	for attempt := 0; tableservice.KindOf(err) == tableservice.Unavailable && time.Now().Before(deadline); attempt++ {
		t, exists := c.topics.source.Topics().ByID(c.topic.ID)
		if !exists || t.Partitions[index].Leader != c.topic.Partitions[index].Leader {
			break
		}
		next, findErr := c.topics.source.Partition(t.ID, index)
		switch {
		case errors.Is(findErr, backend.ErrNotLeader):
			if err := backoff.Sleep(ctx, reopenBackoff.Delay(attempt)); err != nil {
				return err
			}
		case findErr != nil || next == c.log:
			return err
		default:
			c.log = next
			err = f(c.newSource(next))
			deadline = time.Now().Add(reopenWait)
		}
	}
	return err
}

// State implements [tableservice.Source].
func (c *changelogSource) State() protocol.BucketState { return c.newSource(c.log).State() }

// OffsetForTimestamp implements [tableservice.Source].
func (c *changelogSource) OffsetForTimestamp(ctx context.Context, ms int64) (offset int64, err error) {
	err = c.retry(ctx, func(s countingSource) (err error) {
		offset, err = s.OffsetForTimestamp(ctx, ms)
		return err
	})
	return offset, err
}

// WaitPast implements [tableservice.Source].
func (c *changelogSource) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (end int64, err error) {
	deadline := time.Now().Add(timeout)
	err = c.retry(ctx, func(s countingSource) (err error) {
		end, err = s.WaitPast(ctx, offset, time.Until(deadline))
		return err
	})
	return end, err
}

// Read implements [tableservice.Source].
func (c *changelogSource) Read(ctx context.Context, r tableservice.ReadRequest) (result tableservice.ReadResult, err error) {
	err = c.retry(ctx, func(s countingSource) (err error) {
		result, err = s.Read(ctx, r)
		return err
	})
	return result, err
}

// Count implements [tableservice.Counter].
func (c *changelogSource) Count(ctx context.Context, from, to int64) (rows, next int64, err error) {
	err = c.retry(ctx, func(s countingSource) (err error) {
		rows, next, err = s.Count(ctx, from, to)
		return err
	})
	return rows, next, err
}
