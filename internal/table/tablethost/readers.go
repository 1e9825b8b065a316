package tablethost

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/stream"
	"github.com/tidemark-io/tidemark/stream/catalog"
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

	// Guarded by Host.mu. A reader that is not in Host.readers is stopped by its last holder.
	holders int
	used    time.Time
}

// Reader is [Host.Bucket] for a caller that only reads. It does not open an idle bucket, but returns a read-only copy, which must not
// be written, trimmed, waited on or held again.
func (h *Host) Reader(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	if h.o.Meta.View().OpensOnDemand(id.Table) {
		b, err := h.readIdle(ctx, id)
		if b != nil || err != nil {
			return b, err
		}
	}
	return h.Bucket(ctx, id)
}

// readIdle returns nil if the bucket is not idle on this node, or must be opened to be read. Its error is the context's.
func (h *Host) readIdle(ctx context.Context, id meta.BucketID) (*Bucket, error) {
	if err := h.awaitClosed(ctx, id); err != nil {
		return nil, err
	}
	r := h.holdReader(id)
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
	h.releaseReader(r)
	return nil, ctx.Err()
}

// awaitClosed waits for a bucket that is being closed as idle, which [Host.Bucket] would open again.
func (h *Host) awaitClosed(ctx context.Context, id meta.BucketID) error {
	h.mu.Lock()
	_, stopped := h.idle[id]
	s := h.slots[id]
	h.mu.Unlock()
	if !stopped || s == nil {
		return nil
	}
	select {
	case <-s.done:
	case <-time.After(openWait):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// holdReader returns a bucket's reader, which may not be ready yet, or nil unless the bucket is idle on this node.
func (h *Host) holdReader(id meta.BucketID) *reader {
	h.mu.Lock()
	defer h.mu.Unlock()
	view := h.o.Meta.View()
	current := streamOf(view, id)
	if h.closed || h.slots[id] != nil || current.opened || !h.leads(view, id) {
		return nil
	}
	r := h.readers[id]
	if r != nil && (r.stream != current || r.hasFailed()) {
		h.dropReader(r)
		r = nil
	}
	if r == nil {
		h.makeRoomForReader()
		ctx, stop := context.WithCancel(h.life)
		r = &reader{id: id, stream: current, stop: stop, ready: make(chan struct{}), done: make(chan struct{})}
		h.readers[id] = r
		h.runningReaders[r] = true
		h.running.Go(func() { h.runReader(ctx, r) })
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
func (h *Host) runReader(ctx context.Context, r *reader) {
	defer h.endReader(r)
	err := limited(ctx, h.opens, func(ctx context.Context) (err error) {
		r.bucket, err = h.openReader(ctx, r)
		return err
	})
	close(r.ready)
	if err != nil {
		h.o.Log.Debug("an idle bucket must be opened to be read", "bucket", r.id, "error", err)
		return
	}
	mib := h.snapshotSize(r.id) >> 20
	limit := idleTime + time.Duration(mib)*idleTimePerMiB
	for wait := limit; backoff.Sleep(ctx, wait) == nil; {
		wait = h.dropIfUnused(r, limit)
	}
	if kv := r.bucket.KV; kv != nil {
		if err := errors.Join(kv.Close(), kv.Discard()); err != nil {
			h.o.Log.Warn("local files of a bucket that was read were not removed", "bucket", r.id, "error", err)
		}
	}
}

func (h *Host) endReader(r *reader) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropReader(r)
	r.stop()
	delete(h.runningReaders, r)
	close(r.done)
}

// maxReaderBytes is the size of a snapshot whose download takes about as long as opening its bucket.
const maxReaderBytes = 128 << 20

var (
	errNotClosedCleanly = errors.New("the bucket was not closed cleanly")
	errLarge            = errors.New("the next write would have to load the bucket's many rows again")
	errSlowCopy         = errors.New("a read-only copy would download the whole snapshot before its first answer")
)

func (h *Host) openReader(ctx context.Context, r *reader) (*Bucket, error) {
	table, err := h.o.Catalog.ByID(r.id.Table)
	if err != nil {
		return nil, err
	}
	r.engine, err = h.o.Streams.Engine(ctx)
	if err != nil {
		return nil, err
	}
	summary, _, ok := h.Idle(r.id)
	if !ok { // every reader would replay its log, whereas opening it once renews its snapshots
		return nil, errNotClosedCleanly
	}
	if table.Keyed() && !table.Partitioned && h.loadBytes(r.id, summary) >= largeBytes {
		return nil, errLarge
	}
	if table.Keyed() && h.snapshotSize(r.id) >= maxReaderBytes {
		return nil, errSlowCopy
	}
	versions := h.versions(table)
	b := &Bucket{host: h, reader: r}
	b.Log, err = tablet.ReadClosed(ctx, h.logOptions(r.engine, r.id, r.stream.id, table, versions))
	if err != nil {
		return nil, err
	}
	if table.Keyed() {
		o := h.kvOptions(r.id, r.stream.id, table, versions, b.Log)
		o.ReadOnly = true
		o.Name = fmt.Sprintf("%s-reader-%d", o.Name, h.readersMade.Add(1))
		o.Tablets = math.MaxInt16 // for the smallest memtable
		if b.KV, err = h.openKV(ctx, o); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// loadBytes estimates what is read to restore the current rows of a closed bucket.
func (h *Host) loadBytes(id meta.BucketID, log tablet.Summary) int64 {
	if _, counted := h.StoredRows(id, log.HighWatermark); counted { // so the snapshot lacks few changes
		return h.snapshotSize(id)
	}
	return h.snapshotSize(id) + log.Bytes
}

// ClosedLog returns a read-only copy of the log of an idle bucket that this node leads, in the bucket's leader epoch. It does not
// wait, and returns nil if the bucket is not idle or must be opened to be read. The copy is not closed; it is valid for as long as
// isCurrent returns true.
func (h *Host) ClosedLog(id meta.BucketID) (log *tablet.Tablet, isCurrent func() bool) {
	view, engine := h.o.Meta.View(), h.engine.Load()
	placed, _ := view.Bucket(id)
	closed := streamOf(view, id)
	table, err := h.o.Catalog.ByID(id.Table)
	if _, _, idle := h.Idle(id); err != nil || engine == nil || !idle || closed.opened || !h.leads(view, id) {
		return nil, nil
	}
	o := h.logOptions(engine, id, closed.id, table, h.versions(table))
	o.LeaderEpoch = int32(max(placed.LeaderEpoch, 0))
	log, err = tablet.ReadClosed(h.life, o) // reads no batch, since the bucket was closed cleanly
	if err != nil {
		return nil, nil
	}
	return log, func() bool {
		view := h.o.Meta.View()
		current, _ := view.Bucket(id)
		return current == placed && streamOf(view, id) == closed && engine.Err() == nil
	}
}

func (h *Host) releaseReader(r *reader) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r.holders--
	r.used = time.Now()
	if r.holders == 0 && h.readers[r.id] != r {
		r.stop()
	}
}

// dropIfUnused drops a reader that has not been used for some time. Otherwise it returns when to ask again.
func (h *Host) dropIfUnused(r *reader, limit time.Duration) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if left := limit - time.Since(r.used); r.holders == 0 && left > 0 {
		return left
	}
	if r.holders == 0 {
		h.dropReader(r)
	}
	return limit
}

// makeRoomForReader drops the reader that was used least recently, if there are too many. The caller holds h.mu.
func (h *Host) makeRoomForReader() {
	for len(h.readers) >= h.maxOpenKeyed()/readersFraction {
		var oldest *reader
		for _, r := range h.readers {
			if r.holders == 0 && (oldest == nil || r.used.Before(oldest.used)) {
				oldest = r
			}
		}
		if oldest == nil {
			return
		}
		h.dropReader(oldest)
	}
}

// dropReader keeps later calls from using a reader. The caller holds h.mu.
func (h *Host) dropReader(r *reader) {
	if h.readers[r.id] != r {
		return
	}
	delete(h.readers, r.id)
	if r.holders == 0 {
		r.stop()
	}
}

// closeStaleReaders ends the readers of dropped buckets, and those of a table whose bucket has changed, and waits until their files are
// gone. Their scans fail.
func (h *Host) closeStaleReaders(ctx context.Context, table meta.TableID) error {
	var stale []*reader
	h.mu.Lock()
	view := h.o.Meta.View()
	for r := range h.runningReaders {
		if current := streamOf(view, r.id); !current.exists || (r.id.Table == table && current != r.stream) {
			h.dropReader(r)
			r.stop()
			stale = append(stale, r)
		}
	}
	h.mu.Unlock()
	for _, r := range stale {
		select {
		case <-r.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
