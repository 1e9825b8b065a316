package tablethost

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// reader is a read-only copy of an idle bucket. Opening the bucket itself would take changes of the metadata, each of which is saved
// in the object store. A reader serves later calls too, for as long as the bucket's stream stays as it is.
type reader struct {
	id     meta.BucketID
	stream streamState
	stop   context.CancelFunc
	ready  chan struct{}  // closed when bucket is final
	done   chan struct{}  // closed when its goroutine has ended
	bucket *Bucket        // nil if it could not be made
	engine *stream.Engine // through which bucket reads

	// Guarded by readerTable.mu. A reader that is not in readerTable.byID is stopped by its last holder.
	holders int
	used    time.Time
}

// readerTable makes the readers of idle buckets, and ends those that are unused or outdated.
type readerTable struct {
	o      *Options
	life   context.Context
	stored *storedState
	slots  *slotTable
	opener *opener

	running     sync.WaitGroup
	readersMade atomic.Int64

	mu             sync.Mutex
	byID           map[meta.BucketID]*reader // that later calls may use
	runningReaders map[*reader]bool          // also those that have been dropped
	closed         bool
}

// Reader is [Host.Bucket] for a caller that only reads. It does not open an idle bucket, but returns a read-only copy, which must not
// be written, trimmed, waited on or held again.
func (h *Host) Reader(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	b, err := h.tryReader(ctx, id)
	if errors.Is(err, errStaysClosed) { // it has become idle meanwhile
		return h.tryReader(ctx, id)
	}
	return b, err
}

func (h *Host) tryReader(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	if h.o.Meta.View().OpensOnDemand(id.Table) {
		b, err := h.readers.readIdle(ctx, id)
		if b != nil || err != nil {
			return b, err
		}
	}
	return h.Bucket(ctx, id)
}

// readIdle returns nil if the bucket is not idle on this node, or must be opened to be read. Its error is the context's.
func (rs *readerTable) readIdle(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	if err := rs.slots.awaitClosed(ctx, id); err != nil {
		return nil, err
	}
	r := rs.holdReader(id)
	if r == nil {
		return nil, nil
	}
	select {
	case <-r.ready:
		if r.bucket != nil {
			return r.bucket, nil
		}
	case <-ctx.Done():
	}
	rs.releaseReader(r)
	return nil, ctx.Err()
}

// holdReader returns a bucket's reader, which may not be ready yet, or nil unless the bucket is idle on this node.
func (rs *readerTable) holdReader(id meta.BucketID) *reader {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	// The slot comes before the metadata. One that starts in between takes no write until this node's metadata has its stream as open.
	_, _, running := rs.slots.lookUp(id)
	view := rs.o.Meta.View()
	current := streamOf(view, id)
	if rs.closed || running != nil || current.opened || !rs.o.leads(view, id) {
		return nil
	}
	r := rs.byID[id]
	if r != nil && (r.stream != current || r.hasFailed()) {
		rs.dropReader(r)
		r = nil
	}
	if r == nil {
		rs.makeRoomForReader()
		ctx, stop := context.WithCancel(rs.life)
		r = &reader{id: id, stream: current, stop: stop, ready: make(chan struct{}), done: make(chan struct{})}
		rs.byID[id] = r
		rs.runningReaders[r] = true
		rs.running.Go(func() { rs.runReader(ctx, r) })
	}
	r.holders++
	return r
}

func (r *reader) hasFailed() bool {
	select {
	case <-r.ready:
		return r.bucket == nil || r.bucket.Err() != nil || r.engine.Err() != nil
	default:
		return false
	}
}

// streamState changes whenever a bucket is opened or dropped.
type streamState struct {
	id             catalog.StreamID
	epoch          int64
	exists, opened bool
}

func streamOf(view *meta.State, id meta.BucketID) streamState {
	b, exists := view.Bucket(id)
	if !exists {
		return streamState{}
	}
	s, _ := view.Stream(b.Stream)
	return streamState{id: b.Stream, epoch: s.Epoch, exists: true, opened: s.Opened}
}

// runReader owns a reader's tablets until ctx ends.
func (rs *readerTable) runReader(ctx context.Context, r *reader) {
	defer rs.endReader(r)
	err := limited(ctx, rs.opener.opens, func(ctx context.Context) (err error) {
		r.bucket, err = rs.openReader(ctx, r)
		return err
	})
	close(r.ready)
	if err != nil {
		rs.o.Log.Debug("an idle bucket must be opened to be read", "bucket", r.id, "error", err)
		return
	}
	mib := rs.stored.snapshotSize(r.id) >> 20
	limit := idleTime + time.Duration(mib)*idleTimePerMiB
	for wait := limit; backoff.Sleep(ctx, wait) == nil; {
		wait = rs.dropIfUnused(r, limit)
	}
	if kv := r.bucket.KV; kv != nil {
		if err := errors.Join(kv.Close(), kv.Discard()); err != nil {
			rs.o.Log.Warn("local files of a bucket that was read were not removed", "bucket", r.id, "error", err)
		}
	}
}

func (rs *readerTable) endReader(r *reader) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.dropReader(r)
	r.stop()
	delete(rs.runningReaders, r)
	close(r.done)
}

// maxReaderBytes is the size of a snapshot whose download takes about as long as opening its bucket.
const maxReaderBytes = 128 << 20

var (
	errNotClosedCleanly = errors.New("the bucket was not closed cleanly")
	errMoved            = errors.New("the bucket's stream may have the rows of a later table")
	errLarge            = errors.New("the next write would have to load the bucket's many rows again")
	errSlowCopy         = errors.New("a read-only copy would download the whole snapshot before its first answer")
)

func (rs *readerTable) openReader(ctx context.Context, r *reader) (*Bucket, error) {
	table, err := rs.o.Catalog.ByID(r.id.Table)
	if err != nil {
		return nil, err
	}
	r.engine, err = rs.o.Streams.Engine(ctx)
	if err != nil {
		return nil, err
	}
	summary, _, ok := rs.slots.describeIdle(r.id)
	if !ok { // every reader would replay its log, whereas opening it once renews its snapshots
		return nil, errNotClosedCleanly
	}
	if table.Keyed() && !table.Partitioned && rs.stored.loadBytes(r.id, summary) >= largeBytes {
		return nil, errLarge
	}
	if table.Keyed() && rs.stored.snapshotSize(r.id) >= maxReaderBytes {
		return nil, errSlowCopy
	}
	versions := rs.opener.versions(table)
	b := &Bucket{releaseCopy: func() { rs.releaseReader(r) }}
	b.Log, err = logtablet.ReadClosed(ctx, rs.opener.logOptions(r.engine, r.id, r.stream.id, table, versions))
	if err != nil {
		return nil, err
	}
	if streamOf(rs.o.Meta.View(), r.id).id != r.stream.id {
		return nil, errMoved
	}
	if table.Keyed() {
		o := rs.opener.kvOptions(r.id, r.stream.id, table, versions, b.Log)
		o.ReadOnly = true
		o.Name = fmt.Sprintf("%s-reader-%d", o.Name, rs.readersMade.Add(1))
		o.Tablets = math.MaxInt16 // for the smallest memtable
		if b.KV, err = rs.opener.openKV(ctx, o); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// ClosedLog returns a read-only copy of the log of an idle bucket that this node leads, in the bucket's leader epoch. It does not
// wait, and returns nil if the bucket is not idle or must be opened to be read. The copy is not closed; it is valid for as long as
// isCurrent returns true.
func (h *Host) ClosedLog(id meta.BucketID) (log *logtablet.Tablet, isCurrent func() bool) {
	view, engine := h.o.Meta.View(), h.sweeper.engine.Load()
	placed, _ := view.Bucket(id)
	closed := streamOf(view, id)
	table, err := h.o.Catalog.ByID(id.Table)
	if _, _, idle := h.Idle(id); err != nil || engine == nil || !idle || closed.opened || !h.o.leads(view, id) {
		return nil, nil
	}
	o := h.opener.logOptions(engine, id, closed.id, table, h.opener.versions(table))
	o.LeaderEpoch = int32(max(placed.LeaderEpoch, 0))
	log, err = logtablet.ReadClosed(h.opener.life, o) // reads no batch, since the bucket was closed cleanly
	if err != nil {
		return nil, nil
	}
	return log, func() bool {
		view := h.o.Meta.View()
		current, _ := view.Bucket(id)
		return current == placed && streamOf(view, id) == closed && engine.Err() == nil
	}
}

func (rs *readerTable) releaseReader(r *reader) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.holders--
	r.used = time.Now()
	if r.holders == 0 && rs.byID[r.id] != r {
		r.stop()
	}
}

// dropIfUnused drops a reader that has not been used for some time. Otherwise it returns when to ask again.
func (rs *readerTable) dropIfUnused(r *reader, limit time.Duration) time.Duration {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if left := limit - time.Since(r.used); r.holders == 0 && left > 0 {
		return left
	}
	if r.holders == 0 {
		rs.dropReader(r)
	}
	return limit
}

// makeRoomForReader drops the reader that was used least recently, if there are too many. The caller holds rs.mu.
func (rs *readerTable) makeRoomForReader() {
	for len(rs.byID) >= rs.o.maxOpenKeyed()/readersFraction {
		var oldest *reader
		for _, r := range rs.byID {
			if r.holders == 0 && (oldest == nil || r.used.Before(oldest.used)) {
				oldest = r
			}
		}
		if oldest == nil {
			return
		}
		rs.dropReader(oldest)
	}
}

// dropReader keeps later calls from using a reader. The caller holds rs.mu.
func (rs *readerTable) dropReader(r *reader) {
	if rs.byID[r.id] != r {
		return
	}
	delete(rs.byID, r.id)
	if r.holders == 0 {
		r.stop()
	}
}

// closeStaleReaders ends the readers of dropped buckets, and those of a table whose bucket has changed, and waits until their files are
// gone. Their scans fail.
func (rs *readerTable) closeStaleReaders(ctx context.Context, table meta.TableID) error {
	var stale []*reader
	rs.mu.Lock()
	view := rs.o.Meta.View()
	for r := range rs.runningReaders {
		if current := streamOf(view, r.id); !current.exists || (r.id.Table == table && current != r.stream) {
			rs.dropReader(r)
			r.stop()
			stale = append(stale, r)
		}
	}
	rs.mu.Unlock()
	for _, r := range stale {
		select {
		case <-r.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// dropOutdated drops the readers of those among some buckets that have moved or been opened since.
func (rs *readerTable) dropOutdated(changed map[meta.BucketID]bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	view := rs.o.Meta.View() // no reader is of a newer one
	for id := range changed {
		if r := rs.byID[id]; r != nil && (!rs.o.leads(view, id) || r.stream != streamOf(view, id)) {
			rs.dropReader(r)
		}
	}
}

// stopAll stops the readers, and lets no other start.
func (rs *readerTable) stopAll() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.closed = true
	for r := range rs.runningReaders {
		r.stop()
	}
}
