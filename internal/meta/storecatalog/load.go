package storecatalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// Clusters returns the ids of the clusters that have a catalog in a store, in order.
func Clusters(ctx context.Context, store objstore.Store) ([]string, error) {
	objects, err := objstore.ListAll(ctx, store.List, Prefix)
	return clustersOf(objects), err
}

func clustersOf(objects []objstore.Info) (clusters []string) {
	for _, o := range objects {
		cluster, name, _ := strings.Cut(strings.TrimPrefix(o.Key, Prefix), "/")
		if strings.HasPrefix(name, logDir) {
			clusters = append(clusters, cluster)
		}
	}
	slices.Sort(clusters)
	return slices.Compact(clusters)
}

// Loaded is a catalog that was read from a store.
type Loaded struct {
	// State begins a new generation: once a node has saved it, all other metadata of the cluster is stale. It is nil if the
	// store has no catalog of the cluster, or none that can be read and no state is known.
	State *meta.State
	// Succeed makes another state begin that generation, for when State is nil. It is nil if there is no catalog.
	Succeed meta.Command
	// Saved is the time of the last save, by the store's clock.
	Saved time.Time
	// Damage matches [ErrCorrupt] if objects are damaged or missing. State then lacks the changes from the first of them on.
	Damage error
	// FromKnown says that State continues the known state, which has more than the readable part of a damaged catalog.
	FromKnown bool
}

// Load reads the catalog of a cluster and changes nothing. No node may be saving. An object that a newer version wrote is an
// error. known, unless nil, is a state of the cluster, such as a backup's, to fall back on if the catalog is damaged.
func Load(ctx context.Context, store objstore.Store, cluster string, known *meta.State) (Loaded, error) {
	l, err := list(ctx, store, cluster)
	if err != nil {
		return Loaded{}, err
	}
	return l.load(ctx, store, cluster, known)
}

func (l listing) load(ctx context.Context, store objstore.Store, cluster string, known *meta.State) (Loaded, error) {
	if len(l) == 0 {
		return Loaded{}, nil
	}
	newest := l.newest()
	loaded := Loaded{Saved: newest.info.Modified}
	state, damage, err := replayNewest(ctx, store, l)
	if err != nil {
		return Loaded{}, err
	}
	loaded.Damage = l.unread(cluster, state, damage)
	if loaded.Damage != nil && isFurther(known, state, newest.Generation) {
		state, loaded.FromKnown = known, true
	}
	next := marker{Version: markerVersion, Generation: newest.Generation + 1, RecoveredFrom: newest.position}
	loaded.Succeed = next.put()
	if state == nil {
		return loaded, nil
	}
	next.Store = StoreOf(state)
	loaded.State, err = Apply(state, next.put())
	return loaded, err
}

// unread returns an error about the saved changes that a replayed state lacks, or nil. damage names corrupt objects.
func (l listing) unread(cluster string, state *meta.State, damage error) error {
	newest, read := l.newest(), uint64(0)
	if state != nil {
		read = state.Index()
	}
	var lost listing
	extent := "nothing of it can be read"
	for _, s := range l {
		switch {
		case s.Generation != newest.Generation:
		case state == nil || s.to > read:
			lost = append(lost, s)
		default:
			extent = "it lacks every change after " + s.info.Modified.UTC().Format(time.RFC3339) + ", new tables and users included"
		}
	}
	if len(lost) == 0 {
		return nil
	}
	if damage == nil {
		damage = fmt.Errorf("%w: the object before %s is missing", ErrCorrupt, lost[0].name())
	}
	return fmt.Errorf("%w (under %s), so %s", damage, clusterPrefix(cluster), extent)
}

// isFurther reports whether a known state has more of a generation's changes than a replayed one. Either may be nil.
func isFurther(known, replayed *meta.State, generation uint64) bool {
	if known == nil || replayed == nil {
		return known != nil
	}
	m, err := markerOf(known)
	return err == nil && m.Generation == generation && known.Index() > replayed.Index()
}

// replayNewest replays the last generation as far as it can, leaving out one damaged object after the other.
func replayNewest(ctx context.Context, store objstore.Store, l listing) (state *meta.State, damage, err error) {
	generation := l.newest().Generation
	for {
		var failed segment
		state, failed, err = replayChain(ctx, store, nil, l.chain(generation))
		if !errors.Is(err, ErrCorrupt) {
			return state, damage, err
		}
		damage = errors.Join(damage, err)
		l = slices.DeleteFunc(slices.Clone(l), func(s segment) bool { return s.info.Key == failed.info.Key })
	}
}

// replayChain returns the state after some segments that continue a state, or begin with a snapshot.
func replayChain(ctx context.Context, store objstore.Store, state *meta.State, chain listing) (_ *meta.State, failed segment, err error) {
	const readers = 32
	data, errs := make([][]byte, len(chain)), make([]error, len(chain))
	if err := parallel.Each(ctx, len(chain), readers, func(i int) { data[i], errs[i] = store.Get(ctx, chain[i].info.Key) }); err != nil {
		return nil, segment{}, err
	}
	for i, s := range chain {
		if errs[i] != nil {
			return nil, s, errs[i]
		}
		state, err = replay(state, s, data[i])
		if err != nil {
			return nil, s, err
		}
	}
	return state, segment{}, nil
}

// replay returns the state after a segment. The state before a snapshot is ignored.
func replay(state *meta.State, s segment, data []byte) (*meta.State, error) {
	count := s.to - s.from + 1
	if s.isSnapshot() {
		count = 1
	}
	items, err := decodeObject(s.name(), data, count)
	if err != nil {
		return nil, err
	}
	if s.isSnapshot() {
		state, err = meta.DecodeSnapshot(items[0])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.info.Key, err)
		}
		return state, nil
	}
	for _, item := range items[state.Index()+1-s.from:] {
		entry, err := meta.DecodeEntry(item)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.info.Key, err)
		}
		state, _ = state.Apply(state.Index()+1, entry)
	}
	return state, nil
}

// Apply returns a state that belongs to no running log with commands applied as its next entry. The error is the first
// rejection.
func Apply(s *meta.State, commands ...meta.Command) (*meta.State, error) {
	if len(commands) == 0 {
		return s, nil
	}
	next, results := s.Apply(s.Index()+1, meta.Entry{NowMs: s.ClockMs(), Commands: commands})
	for _, r := range results {
		if err := r.Err(); err != nil {
			return nil, err
		}
	}
	return next, nil
}
