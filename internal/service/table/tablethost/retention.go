package tablethost

import (
	"context"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// retainer decides how far a bucket's log is trimmed, given its table's retention, its hold and its lake. It keeps nothing.
type retainer struct{ o *Options }

func (rt *retainer) retention(id meta.TableID) logtablet.Retention {
	t, err := rt.o.Catalog.ByID(id)
	if err != nil {
		return logtablet.Retention{} // opening the bucket reports it
	}
	r := logtablet.Retention{
		Age: time.Duration(t.Options.EffectiveRetentionMs()) * time.Millisecond, Bytes: t.Options.RetentionBytes,
		CopyAge: time.Duration(t.Options.LogRetentionMs) * time.Millisecond,
	}
	if !t.Keyed() {
		return r
	}
	if r.Age <= 0 && r.Bytes <= 0 && rt.o.ViewRetention != nil {
		r = rt.o.ViewRetention(id)
	}
	r.SinceMs = t.Lifecycle.StagedMs
	if t.Lifecycle.Phase.IsRebuilding() { // which reads the times of rows from changes that are about to expire
		r.Age = 2 * min(r.Age, math.MaxInt64/2)
		r.Bytes = 2 * min(r.Bytes, math.MaxInt64/2)
	}
	return r
}

func (rt *retainer) hold(id meta.BucketID) kafkalog.Hold {
	if rt.o.Hold == nil {
		return kafkalog.Hold{}
	}
	return rt.o.Hold(id)
}

// retentionOffset returns the first offset that a retention and the bucket's hold keep.
func (rt *retainer) retentionOffset(ctx context.Context, id meta.BucketID, log *logtablet.Tablet, r logtablet.Retention) (int64, error) {
	offset, err := log.RetentionOffset(ctx, r)
	if err != nil || offset <= log.LogStart() {
		return offset, err
	}
	hold := rt.hold(id)
	bySize, err := log.RetentionOffset(ctx, logtablet.Retention{Bytes: max(hold.SizeLimit(r.Bytes), 0)})
	return max(bySize, min(offset, log.HeldFrom(hold.From, hold.Bytes))), err
}

// expire removes the rows of an open bucket that a retention no longer keeps.
func (rt *retainer) expire(ctx context.Context, id meta.BucketID, b *Bucket, r logtablet.Retention) error {
	start := rt.firstRetained(id, b.Log)
	r.From = start // or each check would search again for the end of the rows that wait for views
	offset, err := rt.retentionOffset(ctx, id, b.Log, r)
	if err == nil && b.KV != nil && offset > start {
		offset, err = rt.heldForLake(ctx, id, b.Log, offset)
	}
	if err == nil && offset > start {
		offset, err = b.Log.SnapshotPast(ctx, offset)
	}
	if err != nil || offset <= start {
		return err
	}
	return b.Trim(ctx, offset)
}
