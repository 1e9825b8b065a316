package tableservice

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// bucketSource is a bucket of a table that this node leads. It holds the bucket only during a call, and reads an
// idle one without opening it.
type bucketSource struct {
	service *Service
	id      meta.BucketID
	state   protocol.BucketState // as of the last call
}

func (b *bucketSource) State() protocol.BucketState { return b.state }

// use calls f with the open bucket.
func (b *bucketSource) use(ctx context.Context, f func(*tablethost.Bucket) error) error {
	open, err := b.service.o.Tablets.Bucket(ctx, b.id)
	if err != nil {
		return err
	}
	defer open.Release()
	defer b.observe(open)
	return f(open)
}

// read is [bucketSource.use] for an f that only reads.
func (b *bucketSource) read(ctx context.Context, f func(*tablethost.Bucket) error) error {
	readable, err := b.service.o.Tablets.Reader(ctx, b.id)
	if err != nil {
		return err
	}
	defer readable.Release()
	defer b.observe(readable)
	return f(readable)
}

func (b *bucketSource) observe(open *tablethost.Bucket) {
	b.state = stateOf(open.Log.Summary(), open.Log.LeaderEpoch())
	if open.KV != nil {
		b.state.TrimmedMs = open.Log.TrimmedUntil()
	}
}

func stateOf(s tablet.Summary, leaderEpoch int32) protocol.BucketState {
	return protocol.BucketState{LogStart: s.LogStart, HighWatermark: s.HighWatermark, LeaderEpoch: leaderEpoch, Bytes: s.Bytes}
}

// idle describes the bucket if it is closed and this node still leads it.
func (b *bucketSource) idle() (tablet.Summary, bool) {
	summary, epoch, ok := b.service.o.Tablets.Idle(b.id)
	if !ok || !b.leads() {
		return summary, false
	}
	b.state = stateOf(summary, epoch)
	if t, exists := b.service.o.Meta.View().TableByID(b.id.Table); exists && t.Kind == meta.PrimaryKeyTable {
		b.state.TrimmedMs = summary.TrimmedUntil
	}
	return summary, true
}

// idleRows returns the number of current rows of a primary-key bucket, if it need not be opened to know that.
func (b *bucketSource) idleRows() (rows int64, known bool) {
	summary, ok := b.idle()
	if !ok {
		return 0, false
	}
	return b.service.o.Tablets.StoredRows(b.id, summary.HighWatermark)
}

// idleWithoutRows reports whether a primary-key bucket need not be opened to know that it has no current rows.
func (b *bucketSource) idleWithoutRows() bool {
	rows, known := b.idleRows()
	return known && rows == 0
}

func (b *bucketSource) refresh(ctx context.Context) error {
	if open, _ := b.service.o.Tablets.Peek(b.id); open != nil && b.leads() {
		b.observe(open)
		return nil
	}
	if _, ok := b.idle(); ok {
		return nil
	}
	return b.use(ctx, func(*tablethost.Bucket) error { return nil })
}

func (b *bucketSource) leads() bool {
	placed, exists := b.service.o.Meta.View().Bucket(b.id)
	return exists && b.service.o.Tablets.Leader(placed) == b.service.o.NodeID
}

func (b *bucketSource) OffsetForTimestamp(ctx context.Context, ms int64) (offset int64, err error) {
	if summary, ok := b.idle(); ok && ms <= b.service.o.Now().UnixMilli() {
		if offset, known := summary.OffsetForTimestamp(ms); known {
			return offset, nil
		}
	}
	err = b.read(ctx, func(open *tablethost.Bucket) (err error) {
		offset, err = open.Log.OffsetForTimestamp(ctx, ms)
		return err
	})
	return offset, err
}

func (b *bucketSource) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error) {
	for deadline := time.Now().Add(timeout); ; {
		open, opened := b.service.o.Tablets.Peek(b.id)
		if err := b.refresh(ctx); err != nil {
			return 0, err
		}
		if b.state.HighWatermark > offset || !time.Now().Before(deadline) {
			return b.state.HighWatermark, ctx.Err()
		}
		if open != nil {
			_, err := open.Log.WaitPast(ctx, offset, time.Until(deadline))
			if err != nil && !errors.Is(err, tablet.ErrClosed) {
				return 0, err
			}
			continue
		}
		select {
		case <-opened:
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (b *bucketSource) Read(ctx context.Context, r ReadRequest) (ReadResult, error) {
	if r.Filter != nil && b.service.statistics != nil {
		return b.readMatching(ctx, r)
	}
	to := r.From + min(r.To-r.From, r.MaxRows)
	read, err := b.readLog(ctx, r.From, to, r.MaxBytes)
	return ReadResult{Stored: read.Batches, Next: min(to, read.Next)}, err
}

func (b *bucketSource) readLog(ctx context.Context, from, to int64, maxBytes int) (read tablet.ReadResult, err error) {
	err = b.read(ctx, func(open *tablethost.Bucket) (err error) {
		read, err = open.Log.Read(ctx, tablet.ReadRequest{From: from, To: to, MaxBytes: maxBytes})
		return err
	})
	return read, err
}
