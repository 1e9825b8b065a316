package storecatalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// A process of the tablet library without etcd keeps its metadata only in memory and in the catalog, and takes the catalog over from a
// process that may still be running. It claims the next generation, and then reads the catalog. The former process saves, and then
// looks for a newer claim. So either the new process reads that save, or the former one learns that it does not count.
const claimPrefix = Prefix + "claims/"

// ErrTakenOver says that another process has claimed a later generation of the catalog.
var ErrTakenOver = errors.New("another process has opened the store")

// Survey is what one listing shows of a store's catalogs and claims.
type Survey struct {
	objects []objstore.Info
	claims  []string // their keys
	// isPartial says that only segments and claims were listed.
	isPartial bool
	// Generation is the highest that is claimed, or 0.
	Generation uint64
}

func surveyOf(objects []objstore.Info) Survey {
	s := Survey{objects: objects}
	for _, o := range s.objects {
		if generation, err := strconv.ParseUint(strings.TrimPrefix(o.Key, claimPrefix), 10, 64); err == nil {
			s.claims = append(s.claims, o.Key)
			s.Generation = max(s.Generation, generation)
		}
	}
	return s
}

// listClaims returns the claims from a generation on, and may return earlier ones too.
func listClaims(ctx context.Context, store objstore.Store, from uint64) ([]objstore.Info, error) {
	list := storeretry.Resuming(store.List)
	if from > 0 {
		list = storeretry.StartingAfter(list, claimKey(from-1))
	}
	return objstore.ListAll(ctx, list, claimPrefix)
}

// Clusters returns the ids of the clusters that have a catalog, in order.
func (s Survey) Clusters() []string { return clustersOf(s.objects) }

// MayHave reports whether an object was listed, or the listing has left out its key.
func (s Survey) MayHave(key string) bool {
	return s.isPartial || slices.ContainsFunc(s.objects, func(o objstore.Info) bool { return o.Key == key })
}

func claimKey(generation uint64) string { return fmt.Sprintf("%s%020d", claimPrefix, generation) }

// RefusesTakenKeys reports whether a claimed store is seen to have put-if-absent, on which all fencing relies. Its objects may have been
// copied from another provider.
func (s Survey) RefusesTakenKeys(ctx context.Context, store objstore.Store) bool {
	return errors.Is(store.PutIfAbsent(ctx, claimKey(s.Generation), nil), objstore.ErrExists)
}

// IsClaimed reports whether [Claim] was ever called for a store.
func IsClaimed(ctx context.Context, store objstore.Store) (bool, error) {
	claims, err := listClaims(ctx, store, 0)
	return surveyOf(claims).Generation > 0, err
}

// Claim claims a later generation than a survey shows, for [Lister.TakeOver]. From then on no save of an [Options.Exclusive] keeper of an
// earlier one counts. The error is [ErrTakenOver] if another process was faster. The store must not retry by itself: a PUT whose reply
// was lost would look like that other process.
func Claim(ctx context.Context, store objstore.Store, before Survey) (generation uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	generation = before.Generation
	for _, cluster := range before.Clusters() { // a recovery begins a generation without a claim
		generation = max(generation, segmentsOf(before.objects, cluster).newest().Generation)
	}
	err = storeretry.Policy{}.Do(ctx, func() error {
		generation++
		return store.PutIfAbsent(ctx, claimKey(generation), nil)
	})
	if errors.Is(err, objstore.ErrExists) {
		return 0, ErrTakenOver
	}
	return generation, err
}

// CheckClaim returns [ErrTakenOver] unless a generation is the newest that is claimed.
func CheckClaim(ctx context.Context, store objstore.Store, generation uint64) error {
	claims, err := listClaims(ctx, store, generation)
	if err == nil && surveyOf(claims).Generation != generation {
		return ErrTakenOver
	}
	return err
}

// TakeOver returns the state of a cluster's catalog, or the empty one if it has none, as the beginning of a generation from [Claim].
// The error is [ErrTakenOver] if there is a later claim. A damaged catalog is an [ErrCorrupt]. While the former process is in its last
// save, that or [objstore.ErrNotFound] may pass.
func (r *Lister) TakeOver(ctx context.Context, store objstore.Store, cluster string, generation uint64) (*meta.State, error) {
	s, err := r.Look(ctx, store)
	if err != nil {
		return nil, err
	}
	if s.Generation != generation {
		return nil, ErrTakenOver
	}
	state, err := s.Read(ctx, store, cluster)
	if err != nil {
		return nil, err
	}
	m, err := markerOf(state)
	if err != nil {
		return nil, err
	}
	if m.Generation > generation {
		return nil, ErrTakenOver
	}
	m.Generation = generation
	return Apply(state, m.put())
}

// Read returns the state of a cluster's surveyed catalog, or the empty one if it has none. It changes nothing, so before a [Claim] it
// tells whether this build can read the catalog. While another process saves, [ErrCorrupt] and [objstore.ErrNotFound] may pass.
func (s Survey) Read(ctx context.Context, store objstore.Store, cluster string) (*meta.State, error) {
	loaded, err := segmentsOf(s.objects, cluster).load(ctx, store, cluster, nil)
	switch {
	case err != nil:
		return nil, err
	case loaded.Damage != nil:
		return nil, loaded.Damage
	case loaded.State == nil:
		return meta.Empty(), nil
	}
	return loaded.State, nil
}

// confirmExclusive follows the PUT of an exclusive keeper, and fails if that save does not count. It returns the keys that are
// obsolete if the save was a snapshot. Nobody else saves in its generation, so the listing also serves the next save.
func (k *Keeper) confirmExclusive(ctx context.Context, store objstore.Store, saved segment) (obsolete []string, err error) {
	s, err := k.o.Lister.Look(ctx, store)
	if err != nil {
		return nil, err
	}
	l := segmentsOf(s.objects, k.o.Log.ClusterID())
	if s.Generation != saved.Generation || l.newest().Generation > saved.Generation { // a recovery makes no claim
		k.o.Stale(ErrTakenOver)
		return nil, ErrTakenOver
	}
	k.confirmed = l
	earlier := slices.DeleteFunc(slices.Clone(l), func(other segment) bool { return other.position == saved.position })
	earlierClaims := slices.DeleteFunc(s.claims, func(key string) bool { return key == claimKey(saved.Generation) })
	return append(earlier.obsolete(), earlierClaims...), nil
}
