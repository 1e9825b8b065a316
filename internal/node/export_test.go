package node

import (
	"context"
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/vfs"
)

// TakeStoppedOn is TakeStopped with files of the test's.
func TakeStoppedOn(ctx context.Context, fs vfs.FS, name string, change bool, leftAlone func(file, reason string)) (*StoppedDir, error) {
	return offline.TakeStoppedOn(ctx, fs, name, change, leftAlone)
}

// WithJournal returns a configuration that uses the shared journal even for one dirty log. By default it takes two at the
// same moment, which depends on scheduling.
func WithJournal(c Config) Config {
	c.journalFrom = 1
	return c
}

// WithoutJournal is for tests that damage a log after a power cut, which the journal would sometimes repair.
func WithoutJournal(c Config) Config {
	c.journalFrom = math.MaxInt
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
