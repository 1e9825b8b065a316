package tablecmd

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// selection is the part of a table that the flags of read choose.
type selection struct {
	client      *tableclient.Client
	table       *protocol.Table
	buckets     *fclient.BucketFlags
	from, until kclient.Place
	options     tableclient.ReadOptions
}

// bucketRange is what one reader covers.
type bucketRange struct {
	buckets     []protocol.Bucket // nil for all, including those added later
	from, until tableclient.Position
}

// ranges resolves the places. If pinned, reading the ranges again gives the same rows.
func (s selection) ranges(ctx context.Context, pinned bool) ([]bucketRange, error) {
	chosen, err := s.buckets.Choose(s.table)
	if err != nil {
		return nil, err
	}
	var whole bucketRange
	at, timed := s.from.Time()
	timed = timed && at.Before(time.Now())
	if timed {
		whole.from = tableclient.AtTime(at)
	} else if s.from.Kind == kclient.AtEnd {
		whole.from = tableclient.Latest()
	}
	if len(chosen) == 0 || (!pinned && s.until.Kind == kclient.AtEnd && (timed || s.from.Kind == kclient.AtStart || s.from.Kind == kclient.AtEnd)) {
		whole.buckets = s.narrowedTo(chosen)
		return []bucketRange{whole}, nil
	}
	ends, err := s.ends(ctx, chosen)
	if err != nil || len(ends) == 0 {
		return []bucketRange{whole}, err
	}
	var ranges []bucketRange
	var from, furthest int64
	for _, p := range ends {
		state, err := s.client.DescribeBucket(ctx, p.Bucket)
		if err != nil {
			return nil, err
		}
		state.HighWatermark = max(min(state.HighWatermark, p.Offset), state.LogStart)
		if from, err = fclient.Resolve(ctx, s.client, p.Bucket, state, s.from); err != nil {
			return nil, err
		}
		until, err := fclient.Resolve(ctx, s.client, p.Bucket, state, s.until)
		if err != nil {
			return nil, err
		}
		end := state.HighWatermark
		furthest = max(furthest, end)
		ranges = append(ranges, bucketRange{[]protocol.Bucket{p.Bucket}, tableclient.AtOffset(min(from, end)), tableclient.AtOffset(min(max(from, until), end))})
	}
	if from > furthest && !timed {
		return nil, fmt.Errorf("offset %d is beyond the end of %s, which is %d", from, s.table.Name, furthest)
	}
	return ranges, nil
}

// ends returns the buckets to read, and how far. A read of a table ends between two SQL statements. That of a whole table includes the
// partitions that those have created.
func (s selection) ends(ctx context.Context, chosen []protocol.Placement) ([]protocol.BucketOffset, error) {
	if s.table.ID == 0 || s.options.Follow {
		ends := make([]protocol.BucketOffset, len(chosen))
		for i, p := range chosen {
			ends[i] = protocol.BucketOffset{Bucket: p.Bucket, Offset: math.MaxInt64}
		}
		return ends, nil
	}
	return s.client.Ends(ctx, s.table, s.narrowedTo(chosen)...)
}

// narrowedTo returns the chosen buckets, or nil if no flag has chosen any.
func (s selection) narrowedTo(chosen []protocol.Placement) (buckets []protocol.Bucket) {
	if s.buckets.All() {
		return nil
	}
	for _, p := range chosen {
		buckets = append(buckets, p.Bucket)
	}
	return buckets
}

// rangeReader reads ranges one after the other, or all at once when it follows them.
type rangeReader struct {
	selection
	ctx    context.Context
	cancel context.CancelFunc
	group  *errgroup.Group
	first  *tableclient.Reader
	rest   []bucketRange
	// onVersion, if set, is called before each batch is emitted, with the schema version that it was stored in.
	onVersion func(int16)
	// counted is the sum of the readers that have ended.
	counted protocol.Counted
}

func (s selection) open(ctx context.Context, ranges []bucketRange) (r *rangeReader, err error) {
	r = &rangeReader{selection: s, rest: ranges[1:]}
	ctx, r.cancel = context.WithCancel(ctx)
	r.group, r.ctx = errgroup.WithContext(ctx)
	if r.first, err = r.read(ranges[0]); err != nil {
		r.cancel()
	}
	return r, err
}

func (s selection) scan(ctx context.Context, ranges []bucketRange, emit emitFunc) error {
	r, err := s.open(ctx, ranges)
	if err != nil {
		return err
	}
	defer r.close()
	return r.each(emit)
}

func (r *rangeReader) read(b bucketRange) (*tableclient.Reader, error) {
	o := r.options
	o.Merge = true
	o.Buckets = b.buckets
	o.From = b.from
	if !o.Follow {
		o.Until = b.until
	}
	return r.client.Read(r.ctx, r.table.Name, o)
}

func (r *rangeReader) schema() *arrow.Schema { return r.first.Schema() }

// each calls emit for one batch at a time, until it wants no more.
func (r *rangeReader) each(emit emitFunc) error {
	var mu sync.Mutex // the readers of a follow run at once
	satisfied := false
	pass := func(reader *tableclient.Reader) (more bool, err error) {
		mu.Lock()
		defer mu.Unlock()
		if satisfied {
			return false, nil
		}
		if r.onVersion != nil {
			r.onVersion(reader.Batch().SchemaID)
		}
		more, err = emit(reader.RecordBatch())
		if err == nil && !more {
			satisfied = true
			r.cancel()
		}
		return more, err
	}
	drain := func(reader *tableclient.Reader) error {
		defer reader.Release()
		if !r.options.FollowSchema && !reader.Schema().Equal(r.schema()) {
			return fmt.Errorf("the columns of %s changed during the read", r.table.Name)
		}
		for reader.Next() {
			more, err := pass(reader)
			if err != nil || !more {
				return err
			}
		}
		mu.Lock()
		defer mu.Unlock()
		r.counted.Add(reader.Counted())
		return reader.Err()
	}
	if !r.options.Follow {
		r.group.SetLimit(1)
	}
	r.group.Go(func() error { return drain(r.first) })
	for _, b := range r.rest {
		r.group.Go(func() error {
			reader, err := r.read(b)
			if err != nil {
				return err
			}
			return drain(reader)
		})
	}
	err := r.group.Wait()
	if satisfied { // the other readers were cancelled
		return nil
	}
	return err
}

func (r *rangeReader) close() {
	r.cancel()
	_ = r.first.Close()
}
