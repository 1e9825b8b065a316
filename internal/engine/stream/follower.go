package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/engine/stream/cache"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/engine/stream/wal"
	"github.com/tidemark-io/tidemark/objstore"
)

// pollAttempts bounds how often a poll begins again because the writer has moved on.
const pollAttempts = 8

var errRecordsLost = fmt.Errorf("%w: the store no longer has records that it had before", format.ErrCorrupt)

// Follower reads the streams of a node that runs in another process. It only lists and reads objects, and fences nobody.
//
// It shows committed records, and those of the WAL before its first hole or fence. Every later recovery keeps these, although their
// appends may not have been acknowledged. It must not be used for a stream on which [Stream.Replace] removes records. It is safe for
// concurrent use.
type Follower struct {
	store   objstore.Store
	prefix  format.WALPrefix
	config  Config
	load    func(context.Context) (catalog.View, error)
	objects *objectReader
	shown   atomic.Pointer[followedState] // nil before the first poll

	turn turn // held during a poll
	tail *walTail
}

// followedState is what a follower shows. It never changes.
type followedState struct {
	view  catalog.View
	tails map[catalog.StreamID][]tailRecord
}

// end returns the offset after the last record of a stream of the view.
func (s *followedState) end(row catalog.Stream) int64 {
	if tail := s.tails[row.ID]; len(tail) > 0 {
		return tail[len(tail)-1].end
	}
	return row.End
}

// lacksRecordsOf reports whether a stream ends earlier than in another state, or a later epoch has written its offsets again.
func (s *followedState) lacksRecordsOf(other *followedState) bool {
	for before := range other.view.Streams() {
		row, exists := s.view.Stream(before.ID)
		end := other.end(before)
		overwrites := func(e catalog.EpochStart) bool { return e.Epoch > before.Epoch && e.Start < end }
		if exists && (s.end(row) < end || slices.ContainsFunc(row.Epochs, overwrites)) {
			return true
		}
	}
	return false
}

// NewFollower returns a follower that has no streams until its first poll. The store has both the WAL and the data objects, in the
// default namespace. Of the settings, those of caches and readahead apply; the zero value is [DefaultConfig]. load returns a view with
// every change that was durable before its call, and its calls do not overlap. The caller closes the follower, and then the store.
func NewFollower(store objstore.Store, node format.WALPrefix, c Config, load func(context.Context) (catalog.View, error)) *Follower {
	c = cmp.Or(c, DefaultConfig())
	f := &Follower{store: store, prefix: node, config: c, load: load, turn: newTurn()}
	f.objects = newObjectReader(readerOptions{
		data: store, catalog: shownViews{f}, namespace: format.DefaultNamespace, cfg: c, cache: cache.NewLogCache(c.logCache(), func() {}),
	})
	return f
}

// shownViews is the catalog for a follower's reads of data objects.
type shownViews struct{ follower *Follower }

func (v shownViews) View() catalog.View { return v.follower.shown.Load().view }

func (v shownViews) Wait(context.Context, uint64) (catalog.View, error) { return v.View(), nil }

// Poll reads what has changed. If nothing has, it costs one call of load and one or two small requests, however long the WAL is. It retries
// temporary failures for as long as ctx allows. After an error the follower shows at least the records that it showed before.
func (f *Follower) Poll(ctx context.Context) (err error) {
	if err := f.turn.take(ctx); err != nil {
		return err
	}
	defer f.turn.give()
	before := f.shown.Load()
	for range pollAttempts {
		err = f.pollOnce(ctx)
		isShown := f.show()
		switch {
		case err == nil && isShown:
			return nil
		case err == nil:
			err = errRecordsLost
		case !errors.Is(err, wal.ErrVanished):
			return err
		}
	}
	if errors.Is(err, wal.ErrVanished) && f.hasNewViewSince(before) { // the writer commits faster than its WAL can be read
		return nil
	}
	return err
}

// pollOnce looks for the WAL's objects before it loads the view. So the view has the streams of all their records, and the commits of all
// records whose objects are gone. And if it still names that WAL, no fence had been deleted by the time of the look.
func (f *Follower) pollOnce(ctx context.Context) (err error) {
	epoch := int64(-1)
	if f.tail != nil {
		epoch = f.tail.node.WALEpoch
	}
	var found walLook
	if epoch >= 0 {
		found, err = f.tail.look(ctx)
		if err != nil {
			return err
		}
	}
	view, err := f.load(ctx)
	if err != nil {
		return err
	}
	node, isKnown := view.Node(f.prefix.Node)
	if !isKnown {
		node.WALEpoch = -1
	}
	if f.tail != nil {
		f.tail.node.WALStart = node.WALStart // a running writer moves it
	}
	if f.tail == nil || f.tail.node != node { // a new process may lack the last commit of a fenced one
		f.tail = newWALTail(f.store, f.prefix, f.config, node, view)
	}
	f.tail.next = max(f.tail.next, node.WALStart) // in a full store, no trim offset covers the objects before it
	f.tail.dropCommitted(view)
	switch {
	case node.WALEpoch < 0:
		return nil
	case node.WALEpoch != epoch:
		return fmt.Errorf("%w: the writer has begun another log", wal.ErrVanished)
	}
	if err := f.tail.extend(ctx, found.objects); err != nil {
		return err
	}
	return f.tail.checkEnd(ctx, found)
}

// show publishes what was read. It reports false while a new tail has not caught up with the former one.
func (f *Follower) show() bool {
	if f.tail == nil {
		return false
	}
	next := &followedState{view: f.tail.view, tails: maps.Clone(f.tail.records)}
	if before := f.shown.Load(); before != nil && !f.tail.isShown && next.lacksRecordsOf(before) {
		return false
	}
	f.tail.isShown = true
	f.shown.Store(next)
	return true
}

func (f *Follower) hasNewViewSince(before *followedState) bool {
	now := f.shown.Load()
	if before == nil {
		return now != nil
	}
	return now.view.Index() != before.view.Index()
}

// Offsets returns the first offset of a stream and the one after its last record, as of the last poll. The end never decreases.
func (f *Follower) Offsets(id catalog.StreamID) (start, end int64, exists bool) {
	state := f.shown.Load()
	if state == nil {
		return 0, 0, false
	}
	row, exists := state.view.Stream(id)
	if !exists {
		return 0, 0, false
	}
	return row.Start, state.end(row), true
}

// Fetch is [Stream.Fetch] within [Follower.Offsets]. It polls if the records have moved to other objects. A deleted stream is a
// [catalog.ErrStreamNotExist].
func (f *Follower) Fetch(ctx context.Context, id catalog.StreamID, r FetchRequest) (Fetched, error) {
	for {
		state := f.shown.Load()
		if state == nil {
			return Fetched{}, fmt.Errorf("%w: %d", catalog.ErrStreamNotExist, id)
		}
		fetched, err := f.fetch(ctx, state, id, r)
		mayHaveMoved := errors.Is(err, objstore.ErrNotFound) || errors.Is(err, wal.ErrVanished) || errors.Is(err, ErrNotContinuous)
		if !mayHaveMoved {
			return fetched, err
		}
		if !f.hasNewViewSince(state) {
			if err := f.Poll(ctx); err != nil {
				return Fetched{}, err
			}
		}
		if !f.hasNewViewSince(state) {
			return Fetched{}, err
		}
	}
}

func (f *Follower) fetch(ctx context.Context, state *followedState, id catalog.StreamID, r FetchRequest) (_ Fetched, err error) {
	row, exists := state.view.Stream(id)
	if !exists {
		return Fetched{}, fmt.Errorf("%w: %d", catalog.ErrStreamNotExist, id)
	}
	end := state.end(row)
	fetched := Fetched{Start: row.Start, Confirm: end, Next: end}
	switch {
	case r.Start < row.Start || r.Start > end:
		err = &OffsetRangeError{Stream: id, Want: r.Start, Low: row.Start, High: end}
	case r.Start >= min(r.End, end):
	case r.Start < row.End:
		fetched.Records, err = f.objects.read(ctx, id, r.Start, min(r.End, row.End), r.MaxBytes, r.Fast)
	default:
		fetched.Records, err = readTail(ctx, f.store, f.objects.demand, state.tails[id], r)
	}
	return fetched, err
}

// Close ends the reads of data objects, which fail with [ErrClosed], and waits for their goroutines.
func (f *Follower) Close() { f.objects.close() }
