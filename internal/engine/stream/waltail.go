package stream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// errAtFence ends the reading of a log.
var errAtFence = errors.New("the log ends at a fence")

// walTail indexes the uncommitted records of a WAL that another process writes. It takes those that a recovery would commit now.
// It is for one goroutine.
type walTail struct {
	store  objstore.Store
	prefix format.WALPrefix
	config Config
	node   catalog.NodeState

	view    catalog.View
	next    int64                             // the first window that is neither read nor known to be committed
	records map[catalog.StreamID][]tailRecord // each continues its stream in the view; only appended to or replaced
	handled []objstore.Info                   // the last look that has nothing more to read
	length  int                               // how many objects the last listing had
	isEnded bool                              // the last look ended at a fence in the next window
	isShown bool                              // the follower has published it

	cached      []*tailObject // oldest first
	cachedBytes int64
}

// tailObject is a WAL object with uncommitted records.
type tailObject struct {
	object      wal.Object
	data        atomic.Pointer[[]byte] // nil once it is evicted
	uncommitted int                    // records; only the tail uses it
}

// tailRecord locates the record with the offsets [base, end).
type tailRecord struct {
	base, end    int64
	in           *tailObject
	frame        int64 // its offset in the log
	payloadBytes int
}

func newWALTail(store objstore.Store, prefix format.WALPrefix, c Config, node catalog.NodeState, view catalog.View) *walTail {
	return &walTail{
		store: store, prefix: prefix, config: c, node: node, view: view, next: node.WALStart, records: map[catalog.StreamID][]tailRecord{},
	}
}

// endingAfter returns the index of the first record that ends after an offset.
func endingAfter(records []tailRecord, offset int64) int {
	return sort.Search(len(records), func(i int) bool { return records[i].end > offset })
}

// dropCommitted moves on to a later view.
func (t *walTail) dropCommitted(view catalog.View) {
	t.view = view
	for id, records := range t.records {
		committed := len(records)
		if row, exists := view.Stream(id); exists {
			committed = endingAfter(records, row.End)
		}
		for _, r := range records[:committed] {
			r.in.uncommitted--
		}
		if committed == len(records) {
			delete(t.records, id)
		} else {
			t.records[id] = records[committed:]
		}
	}
	t.evict()
}

// evict frees the oldest objects while they are committed or the cache is too large.
func (t *walTail) evict() {
	for len(t.cached) > 0 && (t.cached[0].uncommitted == 0 || t.cachedBytes > t.config.CacheWALSize) {
		t.cached[0].data.Store(nil)
		t.cachedBytes -= t.cached[0].object.Size
		t.cached = t.cached[1:]
	}
}

// extend reads the objects that continue the log, of those that were found before the view was loaded. The error is
// [wal.ErrVanished] if one has been deleted or replaced since.
func (t *walTail) extend(ctx context.Context, listed []objstore.Info) error {
	isSame := func(a, b objstore.Info) bool { return a.Key == b.Key && a.Size == b.Size }
	if slices.EqualFunc(listed, t.handled, isSame) {
		return nil
	}
	run, err := t.findRun(ctx, listed)
	if err != nil {
		return err
	}
	replay := &walReplay{recovery: &walRecovery{node: catalog.Node{ID: t.node.ID}}, view: t.view, trim: -1, expected: map[catalog.StreamID]int64{}}
	for id, records := range t.records {
		replay.expected[id] = records[len(records)-1].end
	}
	t.isEnded = false
	for some := range slices.Chunk(run, wal.HeaderReaders) {
		err := wal.ReadAhead(ctx, t.store, some, t.config.WALReadahead, func(o wal.Object, data []byte) error { return t.add(replay, o, data) })
		if errors.Is(err, errAtFence) {
			t.isEnded = true
			break
		}
		if err != nil {
			return err
		}
	}
	t.handled = listed
	return nil
}

// findRun returns the objects from the next window to the first hole, without their headers. It first skips the windows that are
// committed, if any of them could be missing or hold a stale fence.
func (t *walTail) findRun(ctx context.Context, listed []objstore.Info) ([]wal.Object, error) {
	byWindow := map[int64]wal.Object{}
	for _, o := range listed {
		key, err := t.prefix.Parse(o.Key)
		if err != nil {
			return nil, err
		}
		byWindow[key.Start] = wal.Object{Key: o.Key, Size: o.Size}
	}
	if err := t.skipTrimmed(ctx, byWindow); err != nil {
		return nil, err
	}
	var run []wal.Object
	for window := t.next; byWindow[window].Key != ""; window += format.Window {
		run = append(run, byWindow[window])
	}
	return run, nil
}

// skipTrimmed moves past the trim offset of the writer's newest object, if a window before that object is missing or could hold a fence.
// A fence's trim offset does not count: it may have replaced a deleted object, and be newer than the view.
func (t *walTail) skipTrimmed(ctx context.Context, byWindow map[int64]wal.Object) error {
	doubtful := t.next
	for byWindow[doubtful].Size > wal.FenceSize {
		doubtful += format.Window
	}
	takeover := wal.Takeover{Store: t.store, Prefix: t.prefix}
	for _, window := range slices.Backward(slices.Sorted(maps.Keys(byWindow))) {
		if window <= doubtful {
			break
		}
		o, err := takeover.ReadHeader(ctx, byWindow[window].Key, byWindow[window].Size)
		if err != nil {
			return err
		}
		if o.Header.Epoch == t.node.WALEpoch {
			survey := wal.Survey{Trim: o.Header.Trim}
			t.next = survey.First(t.next)
			break
		}
	}
	return nil
}

// add takes the object of the next window.
func (t *walTail) add(replay *walReplay, o wal.Object, data []byte) error {
	if err := checkListedSize(o, data); err != nil {
		return err
	}
	header, frames, err := format.DecodeWALObject(o.Key, data)
	if err == nil {
		err = header.Check(o.Key, t.node.ID, format.WALKey{Epoch: t.node.WALEpoch, Start: t.next}, o.Size)
	}
	if err != nil {
		return err
	}
	if header.Epoch > t.node.WALEpoch {
		return errAtFence
	}
	var kept []format.Frame
	for _, f := range frames {
		keep, err := replay.judge(o.Key, f)
		if err != nil {
			return err
		}
		if keep {
			kept = append(kept, f)
		}
	}
	o.Header = header
	object := &tailObject{object: o, uncommitted: len(kept)}
	object.data.Store(&data)
	for _, f := range kept {
		record := tailRecord{base: f.Record.Base, end: f.Record.End(), in: object, frame: f.Offset, payloadBytes: len(f.Record.Payload)}
		t.records[f.Record.Stream] = append(t.records[f.Record.Stream], record)
	}
	t.next += format.Window
	t.cached = append(t.cached, object)
	t.cachedBytes += o.Size
	t.evict()
	return nil
}

// checkListedSize notices an object that has been emptied or replaced by a fence, or has replaced one.
func checkListedSize(o wal.Object, data []byte) error {
	if int64(len(data)) != o.Size {
		return fmt.Errorf("%w: %q was replaced", wal.ErrVanished, o.Key)
	}
	return nil
}

// readTail returns the records of a request that begins in a stream's tail. It fetches evicted objects again, within a budget of bytes.
func readTail(ctx context.Context, store objstore.Store, demand *budget.Budget, tail []tailRecord, r FetchRequest) ([]format.Record, error) {
	var wanted []tailRecord
	var evicted []wal.Object
	data := map[string][]byte{}
	payloadLeft, fetchLeft := r.MaxBytes, int64(r.MaxBytes)
	for _, record := range tail[endingAfter(tail, r.Start):] {
		o := record.in.object
		_, isKnown := data[o.Key]
		payloadLeft -= record.payloadBytes
		mayFetch := fetchLeft > 0 && len(evicted) < wal.HeaderReaders
		isFull := payloadLeft < 0 || (!isKnown && !mayFetch)
		if record.base >= r.End || (isFull && len(wanted) > 0) {
			break
		}
		wanted = append(wanted, record)
		if cached := record.in.data.Load(); cached != nil {
			data[o.Key] = *cached
		} else if !isKnown {
			data[o.Key] = nil
			evicted = append(evicted, o)
			fetchLeft -= o.Size
		}
	}
	if r.Fast && len(evicted) > 0 {
		return nil, ErrWouldBlock
	}
	if len(evicted) > 0 {
		share := demand.Share(int64(r.MaxBytes) - fetchLeft)
		if err := demand.Acquire(ctx, share); err != nil {
			return nil, err
		}
		defer demand.Release(share)
	}
	err := wal.ReadAhead(ctx, store, evicted, int64(r.MaxBytes), func(o wal.Object, fetched []byte) error {
		data[o.Key] = fetched
		return checkListedSize(o, fetched)
	})
	if err != nil {
		return nil, err
	}
	records := make([]format.Record, len(wanted))
	for i, record := range wanted {
		o := record.in.object
		frame, _, err := format.DecodeFrame(o.Key, record.frame, data[o.Key][format.WALHeaderSizeV1+record.frame-o.Header.Start:])
		if err != nil {
			return nil, err
		}
		records[i] = frame.Record
	}
	return records, nil
}
