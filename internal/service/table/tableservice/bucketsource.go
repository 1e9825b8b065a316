package tableservice

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// bucketSource is a bucket of a table that this node leads. It holds the bucket only during a call, and reads an
// idle one without opening it.
type bucketSource struct {
	buckets *Buckets
	id      meta.BucketID
	state   protocol.BucketState // as of the last call
}

func (b *bucketSource) State() protocol.BucketState { return b.state }

// use calls f with the open bucket.
func (b *bucketSource) use(ctx context.Context, f func(*tablethost.Bucket) error) error {
	return b.hold(ctx, b.buckets.tablets.Bucket, f)
}

// read is [bucketSource.use] for an f that only reads.
func (b *bucketSource) read(ctx context.Context, f func(*tablethost.Bucket) error) error {
	return b.hold(ctx, b.buckets.tablets.Reader, f)
}

func (b *bucketSource) hold(ctx context.Context, get func(context.Context, meta.BucketID) (*tablethost.Bucket, error), f func(*tablethost.Bucket) error) error {
	open, err := get(ctx, b.id)
	if err != nil {
		return err
	}
	defer open.Release()
	defer b.observe(open)
	return f(open)
}

func (b *bucketSource) observe(open *tablethost.Bucket) {
	b.state = stateOf(open.Log.Summary(), open.Log.LeaderEpoch(), open.KV != nil)
}

func stateOf(s logtablet.Summary, leaderEpoch int32, isKeyed bool) protocol.BucketState {
	state := protocol.BucketState{LogStart: s.LogStart, HighWatermark: s.HighWatermark, LeaderEpoch: leaderEpoch, Bytes: s.Bytes}
	if isKeyed {
		state.TrimmedMs = s.TrimmedUntil
		state.ClientFrom = min(s.Unsourced.From, s.HighWatermark)
		state.ClientTo = min(s.Unsourced.To, s.HighWatermark)
	}
	return state
}

// idle describes the bucket if it is closed and this node still leads it.
func (b *bucketSource) idle() (logtablet.Summary, bool) {
	summary, epoch, ok := b.buckets.tablets.Idle(b.id)
	if !ok || !b.leads() {
		return summary, false
	}
	t, exists := b.buckets.meta.View().TableByID(b.id.Table)
	b.state = stateOf(summary, epoch, exists && t.Kind == meta.PrimaryKeyTable)
	return summary, true
}

// idleRows returns the number of current rows of a primary-key bucket, if it need not be opened to know that.
func (b *bucketSource) idleRows() (rows int64, known bool) {
	summary, ok := b.idle()
	if !ok {
		return 0, false
	}
	return b.buckets.tablets.StoredRows(b.id, summary.HighWatermark)
}

func (b *bucketSource) refresh(ctx context.Context) error {
	if open, _ := b.buckets.tablets.Peek(b.id); open != nil && b.leads() {
		b.observe(open)
		return nil
	}
	if _, ok := b.idle(); ok {
		return nil
	}
	return b.use(ctx, func(*tablethost.Bucket) error { return nil })
}

func (b *bucketSource) leads() bool {
	placed, exists := b.buckets.meta.View().Bucket(b.id)
	return exists && b.buckets.tablets.Leader(placed) == b.buckets.nodes.self()
}

func (b *bucketSource) OffsetForTimestamp(ctx context.Context, ms int64) (offset int64, err error) {
	if summary, ok := b.idle(); ok && ms <= b.buckets.now().UnixMilli() {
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
		open, opened := b.buckets.tablets.Peek(b.id)
		if err := b.refresh(ctx); err != nil {
			return 0, err
		}
		if b.state.HighWatermark > offset || !time.Now().Before(deadline) {
			return b.state.HighWatermark, ctx.Err()
		}
		if open != nil {
			_, err := open.Log.WaitPast(ctx, offset, time.Until(deadline))
			if err != nil && !errors.Is(err, logtablet.ErrClosed) {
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
	if r.Filter != nil && b.buckets.statistics != nil {
		return b.readMatching(ctx, r)
	}
	to := r.From + min(r.To-r.From, r.MaxRows)
	read, err := b.readLog(ctx, r.From, to, r.MaxBytes)
	return ReadResult{Stored: read.Batches, Next: min(to, read.Next)}, err
}

func (b *bucketSource) readLog(ctx context.Context, from, to int64, maxBytes int) (read logtablet.ReadResult, err error) {
	err = b.read(ctx, func(open *tablethost.Bucket) (err error) {
		read, err = open.Log.Read(ctx, logtablet.ReadRequest{From: from, To: to, MaxBytes: maxBytes})
		return err
	})
	return read, err
}

// readMatching reads the next batches in which statistics allow a match, or skips to them.
func (b *bucketSource) readMatching(ctx context.Context, r ReadRequest) (ReadResult, error) {
	n, err := b.buckets.statistics.Narrow(ctx, logstats.Query{Bucket: b.id, From: r.From, To: r.To, Filter: r.Filter, Columns: r.Columns})
	if err != nil {
		return ReadResult{}, err
	}
	r.Counters.BytesRead += n.BytesRead
	if n.From > r.From {
		r.Counters.RowsSkipped += n.From - r.From
		return ReadResult{Next: n.From}, nil
	}
	read, err := b.readLog(ctx, r.From, n.To, r.MaxBytes)
	if err != nil {
		return ReadResult{}, err
	}
	if n.Unknown {
		b.buckets.statistics.Summarize(b.id, r.From, read.Next)
	}
	// The last batch is used up even beyond n.To, or a later match in it would read it again.
	return ReadResult{Stored: read.Batches, Next: min(r.To, read.Next)}, nil
}

// statisticsLogs is what the statistics are made from.
type statisticsLogs struct {
	buckets *Buckets
	catalog *tablecatalog.Catalog
}

func (s statisticsLogs) Read(ctx context.Context, id meta.BucketID, from, to int64, maxBytes int) ([]arrowbatch.Batch, error) {
	read, err := (&bucketSource{buckets: s.buckets, id: id}).readLog(ctx, from, to, maxBytes)
	return read.Batches, err
}

func (s statisticsLogs) Start(id meta.BucketID) (int64, bool) {
	view := s.buckets.meta.View()
	_, exists := view.Bucket(id)
	return view.LogStart(id), exists
}

func (s statisticsLogs) Table(id meta.TableID) (*tablecatalog.Table, error) {
	return s.catalog.ByID(id)
}

// unionSource is a bucket of a log table whose oldest rows may have left the log for the lake. That can begin during a scan,
// so the buckets of tables without a lake are read through it too.
type unionSource struct {
	log     *bucketSource
	history History // nil before its first use
	// hasRemoved includes the rows that are stored only for views.
	hasRemoved bool
}

// withHistory returns the source of all rows of a bucket.
func (s *Buckets) withHistory(b *bucketSource) Source {
	t, exists := s.meta.View().TableByID(b.id.Table)
	if !exists || t.Kind != meta.LogTable || s.lake == nil {
		return b
	}
	return &unionSource{log: b}
}

// withExtent moves the start of a log's state to the first retained row. An extent that cannot be read fails the reads.
func (s *Buckets) withExtent(id meta.BucketID, state protocol.BucketState) protocol.BucketState {
	if extent, err := tablethost.ExtentOf(s.meta.View(), id); err == nil && extent.NeedsLake() {
		state.LogStart = extent.Start
	} else {
		state.LogStart = min(max(state.LogStart, extent.Start), state.HighWatermark)
	}
	return state
}

func (u *unionSource) State() protocol.BucketState {
	state := u.log.buckets.withExtent(u.log.id, u.log.state)
	if u.hasRemoved {
		extent, _ := tablethost.ExtentOf(u.log.buckets.meta.View(), u.log.id) // a read reports the error
		state.LogStart = min(state.LogStart, u.startOf(extent))
	}
	return state
}

// startOf returns an offset below which the source has no rows. Some of the removed ones above it may be deleted too.
func (u *unionSource) startOf(extent tablethost.Extent) int64 {
	if u.hasRemoved {
		return extent.KeptFrom()
	}
	return extent.Start
}

// sqlWorkerKey is the key of the value that [AsSQLWorker] sets.
type sqlWorkerKey struct{}

// AsSQLWorker marks the calls of one of this node's SQL workers, which may use [flightrpc.Scan.Removed].
func AsSQLWorker(ctx context.Context) context.Context {
	return context.WithValue(ctx, sqlWorkerKey{}, true)
}

// checkRemoved refuses clients the rows that have expired or were trimmed.
func checkRemoved(ctx context.Context, ticket flightrpc.Scan) error {
	if !ticket.Removed || ctx.Value(sqlWorkerKey{}) != nil {
		return nil
	}
	return onCluster(ctx, "")
}

func (u *unionSource) lake() History {
	if u.history == nil {
		u.history = u.log.buckets.lake.History(u.log.id)
	}
	return u.history
}

func (u *unionSource) OffsetForTimestamp(ctx context.Context, ms int64) (int64, error) {
	offset, err := u.log.OffsetForTimestamp(ctx, ms)
	if err != nil {
		return 0, err
	}
	start := u.State().LogStart
	if offset > u.log.state.LogStart || start >= u.log.state.LogStart {
		return max(offset, start), nil
	}
	older, err := u.lake().OffsetForTimestamp(ctx, ms)
	return max(min(older, u.log.state.LogStart), start), err
}

func (u *unionSource) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error) {
	return u.log.WaitPast(ctx, offset, timeout)
}

func (u *unionSource) Read(ctx context.Context, r ReadRequest) (ReadResult, error) {
	for {
		extent, err := tablethost.ExtentOf(u.log.buckets.meta.View(), u.log.id)
		switch {
		case err != nil:
			return ReadResult{}, err
		case r.From < u.startOf(extent):
			return ReadResult{}, logtablet.OutOfRange(r.From, extent.Start, u.log.state.HighWatermark)
		case r.From < min(extent.Evicted, u.log.state.LogStart):
			return u.lake().Read(ctx, r)
		}
		logStart := u.log.state.LogStart
		result, err := u.log.Read(ctx, r)
		if !errors.Is(err, logtablet.ErrOffsetOutOfRange) || u.log.state.LogStart == logStart {
			return result, err
		}
	}
}

// closeHistory releases what a scan holds of the lake.
func (sc *scanner) closeHistory() {
	if u, is := sc.log.(*unionSource); is && u.history != nil {
		u.history.Close()
	}
}
