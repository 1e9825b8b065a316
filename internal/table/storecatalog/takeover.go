package storecatalog

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// A process of the tablet library without etcd keeps its metadata only in memory and in the catalog, and takes the catalog over from a
// process that may still be running. It claims the next generation, and then reads the catalog. The former process saves, and then
// looks for a newer claim. So either the new process reads that save, or the former one learns that it does not count.
const claimPrefix = Prefix + "claims/"

// ErrTakenOver says that another process has claimed a later generation of the catalog.
var ErrTakenOver = errors.New("another process has opened the store")

// claims returns the keys of all claims, and the highest generation among them, which is 0 if there is none.
func claims(ctx context.Context, store objstore.Store) (keys []string, newest uint64, err error) {
	listed, err := objstore.ListAll(ctx, store.List, claimPrefix)
	for _, o := range listed {
		if generation, err := strconv.ParseUint(strings.TrimPrefix(o.Key, claimPrefix), 10, 64); err == nil {
			keys = append(keys, o.Key)
			newest = max(newest, generation)
		}
	}
	return keys, newest, err
}

// IsClaimed reports whether [Claim] was ever called for a store.
func IsClaimed(ctx context.Context, store objstore.Store) (bool, error) {
	_, newest, err := claims(ctx, store)
	return newest > 0, err
}

// Claim returns a generation that no other process has. From then on no save of an [Options.Exclusive] keeper of an earlier one counts.
// The error is [ErrTakenOver] if another process claims at the same time.
func Claim(ctx context.Context, store objstore.Store) (generation uint64, err error) {
	earlier, newest, err := claims(ctx, store)
	if err != nil {
		return 0, err
	}
	generation = newest + 1
	err = store.PutIfAbsent(ctx, fmt.Sprintf("%s%020d", claimPrefix, generation), nil)
	if errors.Is(err, objstore.ErrExists) {
		return 0, ErrTakenOver
	}
	if err != nil {
		return 0, err
	}
	if err := CheckClaim(ctx, store, generation); err != nil { // a later process may have deleted the same key
		return 0, err
	}
	if len(earlier) > 0 {
		_ = store.Delete(ctx, earlier...) // the next claim deletes what stays
	}
	return generation, nil
}

// CheckClaim returns [ErrTakenOver] unless a generation is the newest that is claimed.
func CheckClaim(ctx context.Context, store objstore.Store, generation uint64) error {
	_, newest, err := claims(ctx, store)
	if err == nil && newest != generation {
		return ErrTakenOver
	}
	return err
}

// TakeOver returns the state of a cluster's catalog, or the empty one if it has none, as the beginning of a generation from [Claim].
// A damaged catalog is an [ErrCorrupt]. While the former process is in its last save, that or [objstore.ErrNotFound] may pass.
func TakeOver(ctx context.Context, store objstore.Store, cluster string, generation uint64) (*meta.State, error) {
	loaded, err := Load(ctx, store, cluster, nil)
	if err != nil {
		return nil, err
	}
	if loaded.Damage != nil {
		return nil, loaded.Damage
	}
	state := loaded.State
	if state == nil {
		state = meta.Empty()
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

func (k *Keeper) checkExclusive(ctx context.Context, store objstore.Store, generation uint64) error {
	if !k.o.Exclusive {
		return nil
	}
	err := CheckClaim(ctx, store, generation)
	if errors.Is(err, ErrTakenOver) {
		k.o.Stale(err)
	}
	return err
}
