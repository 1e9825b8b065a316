package storecatalog

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// saveTimeout bounds a save with its retries.
	saveTimeout = 30 * time.Second

	// A snapshot replaces the entries when there are maxSegments objects of them, when they are larger than both the last
	// snapshot and minEntryBytes, or when more than maxEntries are unsaved. So a catalog is at most two such chains.
	maxSegments   = 64
	minEntryBytes = 1 << 20
	maxEntries    = 1024

	// A large snapshot takes long to encode, so it gets a segment for each bytesPerSegment of its size instead. Each save lists
	// them all, which bounds their number.
	bytesPerSegment  = 4 << 10
	maxLargeSegments = 192
)

// Options configure a [Keeper].
type Options struct {
	Log *meta.Log
	// Store returns the cluster's object store. It may wait for the start of the stream engine, which saves the catalog, so
	// the keeper never calls it while it holds its turn.
	Store func(context.Context) (objstore.Store, error)
	// URL names the store, without secrets, so that a restore finds it. It may be empty.
	URL string
	// Stale is called when the metadata turns out to be older than the catalog. The node must stop.
	Stale func(error)
	// Exclusive says that the metadata came from [Lister.TakeOver]. A save then counts only if no other process has taken over by its end.
	Exclusive bool
	// Lister may be nil, or one that has listed the store before.
	Lister *Lister
}

// Keeper saves one node's view of the metadata. It has no goroutine, and is safe for concurrent use: callers that arrive
// during a save share the next one.
type Keeper struct {
	o        Options
	turn     chan struct{}              // held during a save
	saved    atomic.Pointer[meta.State] // the newest state known to be in the catalog; nil before the first save
	required atomic.Uint64              // the index that appends wait for
	trims    trimSchedule

	renewed  *meta.State // what the last renewal saved; guarded by turn
	renewals int         // how many in a row have saved that content; guarded by turn

	confirmed listing // after the last save of an exclusive keeper; guarded by turn

	bundles knownBundles
}

// NewKeeper returns a keeper that has not looked at the store yet.
func NewKeeper(o Options) *Keeper {
	if o.Lister == nil {
		o.Lister = &Lister{}
	}
	return &Keeper{o: o, turn: make(chan struct{}, 1)}
}

// Save returns when the catalog has everything that this node had applied before the call. If nothing has changed it does no
// I/O. It retries temporary failures for 30 s. The error may be a [*StaleError].
func (k *Keeper) Save(ctx context.Context) error { return k.saveUpTo(ctx, k.o.Log.View()) }

func (k *Keeper) saveUpTo(ctx context.Context, want *meta.State) error {
	if k.has(want) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	var store objstore.Store
	err := retryTemporary(ctx, func() (err error) {
		store, err = k.o.Store(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if err := k.takeTurn(ctx); err != nil {
		return err
	}
	defer func() { <-k.turn }()
	return retryTemporary(ctx, func() (err error) {
		for err == nil && !k.has(want) {
			err = k.save(ctx, store, false)
		}
		return err
	})
}

// retryTemporary repeats a step of a save while it fails temporarily.
func retryTemporary(ctx context.Context, step func() error) error {
	policy := storeretry.Policy{Also: func(err error) bool {
		return errors.Is(err, meta.ErrUnavailable) || errors.Is(err, meta.ErrOutcomeUnknown)
	}}
	if err := policy.Do(ctx, step); err != nil {
		return fmt.Errorf("saving the catalog in the object store: %w", err)
	}
	return nil
}

// Renew saves a snapshot, unless the last two calls have saved the current metadata already. After two calls, the catalog
// holds nothing that was removed before the first, such as a partition's key or a user's password hash, and a damaged object
// costs no older change. It makes one attempt.
func (k *Keeper) Renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	store, err := k.o.Store(ctx)
	if err != nil {
		return fmt.Errorf("saving a snapshot of the catalog in the object store: %w", err)
	}
	if err := k.takeTurn(ctx); err != nil {
		return err
	}
	defer func() { <-k.turn }()
	state := k.o.Log.View()
	if k.renewed == nil || !k.renewed.SameContent(state, markerKey) {
		k.renewed, k.renewals = state, 0
	}
	const keptSnapshots = 2
	if k.renewals == keptSnapshots {
		return nil
	}
	if err := k.save(ctx, store, true); err != nil {
		return fmt.Errorf("saving a snapshot of the catalog in the object store: %w", err)
	}
	k.renewals++
	return nil
}

func (k *Keeper) takeTurn(ctx context.Context) error {
	select {
	case k.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("saving the catalog in the object store: %w", ctx.Err())
	}
}

func (k *Keeper) has(want *meta.State) bool {
	saved := k.saved.Load()
	if saved == nil || saved.Index() >= want.Index() {
		return saved != nil
	}
	if !saved.SameContent(want, markerKey) {
		return false
	}
	k.saved.CompareAndSwap(saved, want) // so that they are not compared again
	return true
}

// Saved returns the newest state that is known to be in the catalog, or nil before the first save.
func (k *Keeper) Saved() *meta.State { return k.saved.Load() }

// RequireForAppend makes later appends wait until the current state is saved.
func (k *Keeper) RequireForAppend() {
	index := k.o.Log.View().Index()
	for {
		old := k.required.Load()
		if old >= index || k.required.CompareAndSwap(old, index) {
			return
		}
	}
}

// SaveForAppend is [Keeper.Save] for what is needed to read rows that are written now: the tables, the level that
// admits their format, and what [Keeper.RequireForAppend] asked for. Unless these have just changed, it costs a few loads from memory.
func (k *Keeper) SaveForAppend(ctx context.Context) error {
	saved, view := k.saved.Load(), k.o.Log.View()
	if saved != nil && saved.Index() >= k.required.Load() && saved.SameTables(view) && saved.Level() == view.Level() {
		return nil
	}
	return k.Save(ctx)
}

// Verify returns a [*StaleError] if the catalog in a store has changes that the metadata log lacks. It reports whether there is a catalog.
func (k *Keeper) Verify(ctx context.Context, store objstore.Store) (exists bool, err error) {
	l, err := k.verifiedListing(ctx, store)
	return len(l) > 0, err
}

func (k *Keeper) verifiedListing(ctx context.Context, store objstore.Store) (listing, error) {
	l, err := k.o.Lister.list(ctx, store, k.o.Log.ClusterID())
	if err != nil || check(store, l, k.o.Log.View()) == nil {
		return l, err
	}
	if err := k.o.Log.CatchUp(ctx); err != nil { // another node may just have saved
		return nil, err
	}
	err = check(store, l, k.o.Log.View())
	if IsStale(err) {
		k.o.Stale(err)
	}
	return l, err
}

// save makes one attempt. The listing comes before the marker, so that stale metadata never catches up in versions, and the
// state before the marker, so that metadata which has the marker has all that was saved under it.
func (k *Keeper) save(ctx context.Context, store objstore.Store, asSnapshot bool) (err error) {
	l := k.confirmed
	if !k.o.Exclusive {
		l, err = k.verifiedListing(ctx, store)
		if err != nil {
			return err
		}
	}
	state := k.o.Log.View()
	m, err := markerOf(state)
	if err != nil {
		return err
	}
	chain := l.chain(m.Generation)
	isSaved := len(chain) > 0 && chain.newest().to >= state.Index()
	if isSaved && !asSnapshot {
		k.saved.Store(state)
		return nil
	}
	asSnapshot = asSnapshot || chain.isFull()
	var entries [][]byte
	if !isSaved && (!asSnapshot || isLarge(state)) {
		entries = k.entriesAfter(ctx, chain, state)
	}
	var next segment
	if entries != nil {
		next, err = k.putSegment(ctx, store, m, segment{from: state.Index() + 1 - uint64(len(entries)), to: state.Index()}, entries...)
		if err != nil {
			return err
		}
	}
	if entries == nil || asSnapshot {
		next, err = k.putSegment(ctx, store, m, segment{to: state.Index()}, state.EncodeSnapshot())
		if err != nil {
			return err
		}
	}
	obsolete := l.obsolete()
	if k.o.Exclusive {
		obsolete, err = k.confirmExclusive(ctx, store, next)
		if err != nil {
			return err
		}
	}
	k.saved.Store(state)
	if next.isSnapshot() {
		_ = store.Delete(ctx, obsolete...) // what stays is obsolete at the next snapshot too
		k.o.Lister.putStart(ctx, store)
	}
	return nil
}

// putSegment advances the marker, and stores a segment at the marker's new position.
func (k *Keeper) putSegment(ctx context.Context, store objstore.Store, m marker, s segment, items ...[]byte) (segment, error) {
	m.Store = k.o.URL
	marked, err := k.o.Log.Do(ctx, m.put())
	if err != nil {
		return s, err
	}
	s.position = position{m.Generation, marked.Version}
	data, err := encodeObject(s.name(), items...)
	if err != nil {
		return s, err
	}
	return s, store.Put(ctx, clusterPrefix(k.o.Log.ClusterID())+s.name(), data)
}

// isFull reports whether a chain has as many segments as the size of its snapshot allows.
func (l listing) isFull() bool {
	return len(l) > 0 && int64(len(l)) > min(max(l[0].info.Size/bytesPerSegment, maxSegments), maxLargeSegments)
}

// entriesAfter returns the entries that continue a chain up to a state, or nil if a snapshot is to be saved instead. Those of large
// metadata begin one segment earlier.
func (k *Keeper) entriesAfter(ctx context.Context, chain listing, state *meta.State) [][]byte {
	to := state.Index()
	if len(chain) == 0 || to-chain.newest().to > maxEntries {
		return nil
	}
	if isLarge(state) && len(chain) > 1 {
		chain = chain[:len(chain)-1]
	}
	budget := max(chain[0].info.Size, minEntryBytes)
	for _, s := range chain[1:] {
		budget -= s.info.Size
	}
	var entries [][]byte
	for next := chain.newest().to + 1; next <= to; {
		const readAtOnce = 64
		read, err := k.o.Log.Entries(ctx, next, int(min(to-next+1, readAtOnce)))
		if err != nil || len(read) == 0 {
			return nil // usually truncated; a snapshot needs no backend
		}
		for _, entry := range read {
			budget -= int64(len(entry))
		}
		if budget < 0 {
			return nil
		}
		entries = append(entries, read...)
		next += uint64(len(read))
	}
	return entries
}
