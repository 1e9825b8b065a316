package node

import (
	"context"
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// WithJournal returns a configuration that uses the shared journal even for one dirty log. By default it takes two at the
// same moment, which depends on scheduling.
func WithJournal(c Config) Config {
	c.JournalFrom = 1
	return c
}

// WithoutJournal is for tests that damage a log after a power cut, which the journal would sometimes repair.
func WithoutJournal(c Config) Config {
	c.JournalFrom = math.MaxInt
	return c
}

// StreamCount is how many streams the metadata has.
func (n *Node) StreamCount() int { return n.meta.View().StreamCount() }

// Metrics returns what /metrics shows.
func (n *Node) Metrics() prometheus.Gatherer { return n.env.Reg }

// AppendUnchecked stores a batch in a bucket's log without the validation of its values.
func (n *Node) AppendUnchecked(ctx context.Context, id meta.BucketID, b arrowbatch.Batch) error {
	bucket, err := n.tablets.Bucket(ctx, id)
	if err != nil {
		return err
	}
	defer bucket.Release()
	pending, err := bucket.Log.Submit(ctx, b)
	if err != nil {
		return err
	}
	return pending.Wait(ctx)
}

// Ready is what /readyz would say, also once the HTTP listener is closed.
func (n *Node) Ready() bool { return n.status.Readiness().Ready }
