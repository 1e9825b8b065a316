package streamhost

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// A store belongs to the cluster whose id its marks hold. Data objects are numbered from 0 by each cluster, so two clusters
// would take each other's objects for their own garbage. ownerKey is a mark that is created conditionally, which decides
// between clusters that start at the same time.
const ownerKey = bucketPrefix + "owner"

// ForeignStoreError says that an object store belongs to another cluster.
type ForeignStoreError struct {
	Store string // without secrets
	Owner string // the other cluster's id
}

func (e *ForeignStoreError) Error() string {
	return fmt.Sprintf("the object store %s belongs to cluster %s: give this cluster another bucket or prefix with --store; or, if that "+
		"cluster has lost its metadata, bring it back with 'tidemark recover --execute' and the same --store, --data-dir and --meta-url",
		e.Store, e.Owner)
}

// Owners returns the ids of the clusters that have marked a store, in order.
func Owners(ctx context.Context, store objstore.Store) ([]string, error) {
	marks, err := objstore.ListAll(ctx, store.List, bucketPrefix)
	if err != nil {
		return nil, err
	}
	var owners []string
	for _, mark := range marks {
		const maxClusterID = 1024
		if mark.Size > maxClusterID {
			continue
		}
		id, err := store.Get(ctx, mark.Key)
		if err != nil {
			return nil, err
		}
		owners = append(owners, string(id))
	}
	slices.Sort(owners)
	return slices.Compact(owners), nil
}

func otherOwners(ctx context.Context, store objstore.Store, cluster string) ([]string, error) {
	owners, err := Owners(ctx, store)
	return slices.DeleteFunc(owners, func(id string) bool { return id == cluster }), err
}

// claim makes a cluster the owner of a store, unless it has one.
func claim(ctx context.Context, store objstore.Store, cluster string) error {
	err := store.PutIfAbsent(ctx, ownerKey, []byte(cluster))
	if !errors.Is(err, objstore.ErrExists) {
		return err
	}
	owner, err := store.Get(ctx, ownerKey)
	if err == nil && string(owner) != cluster {
		return &ForeignStoreError{Store: store.String(), Owner: string(owner)}
	}
	return err
}

// CheckUnowned returns a [*ForeignStoreError] if a store belongs to another cluster. It is for a process whose metadata is still
// empty, so that a refused start leaves nothing in the way of a recovery. Other faults of the store are left to the host.
func CheckUnowned(ctx context.Context, store objstore.Store, cluster string) error {
	if others, _ := otherOwners(ctx, store, cluster); len(others) > 0 {
		return &ForeignStoreError{Store: store.String(), Owner: others[0]}
	}
	return nil
}

// sharing describes a store that other clusters use too, which earlier releases allowed.
type sharing struct {
	warning string
	// doubtful were awaiting deletion when the sharing was noticed. Some may be expired reservations, whose keys hold another
	// cluster's objects.
	doubtful map[streamcatalog.ObjectID]bool
}

// IsShared reports whether another cluster is known to use the store too. It does no I/O.
func (s *Host) IsShared() bool { return s.shared.Load() != nil }

// noteSharing stops the deletion of objects that this cluster may not have written.
func (s *Host) noteSharing(store objstore.Store, others []string) {
	if len(others) == 0 {
		return
	}
	shared := &sharing{doubtful: map[streamcatalog.ObjectID]bool{}, warning: fmt.Sprintf(
		"the object store %s is shared with cluster %s, and their uploads may collide: move one of them to another prefix, and delete "+
			"the objects under %s that hold the id of a cluster that has left", store, strings.Join(others, ", "), bucketPrefix)}
	view := s.log.View()
	for _, d := range view.Destroyed(view.DestroyedCount()) {
		shared.doubtful[d.Object] = true
	}
	if s.shared.CompareAndSwap(nil, shared) {
		s.logger.Warn(shared.warning)
	}
}

// mayExpire reports whether expired reservations of object ids may become garbage. In a shared store they stay reserved.
func (s *Host) mayExpire(ctx context.Context) (bool, error) {
	view := s.log.View()
	soon := max(view.ClockMs(), s.clock.Now().UnixMilli()) + time.Minute.Milliseconds()
	due := false
	for _, deadlineMs := range view.Prepared() {
		due = due || deadlineMs <= soon
	}
	if due && s.shared.Load() == nil { // a server of an earlier release may have come since the start
		store, err := s.ownStore(ctx)
		if err != nil {
			return false, err
		}
		others, err := otherOwners(ctx, store, s.log.ClusterID())
		if err != nil {
			return false, err
		}
		s.noteSharing(store, others)
	}
	return s.shared.Load() == nil, nil
}

// ownKeys returns the keys without those of data objects that another cluster may have written.
func (s *Host) ownKeys(keys []string) []string {
	shared := s.shared.Load()
	if shared == nil {
		return keys
	}
	view := s.log.View()
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		id, err := format.ParseDataKey(format.DefaultNamespace, key)
		return err == nil && (shared.doubtful[id] || view.IsPrepared(id))
	})
}

// objectIDGap is the least distance that a cluster puts between its object ids and those in a shared store.
const objectIDGap = 1 << 24

// avoidSharedIDs moves the cluster's object ids past all that a shared store holds, if its uploads could collide. The distance
// is random, so that clusters which do this at the same time part too. A collision fails the engine, whose next start comes here.
func (s *Host) avoidSharedIDs(ctx context.Context) error {
	if s.shared.Load() == nil {
		return nil
	}
	highest, _, err := highestObject(ctx, s.store)
	if err != nil {
		return err
	}
	next := s.log.View().NextObject()
	if next > highest && next >= objectIDGap {
		return nil
	}
	_, err = s.log.Do(ctx, meta.RaiseObjectIDs{Next: uint64(max(highest, next)) + objectIDGap + rand.Uint64N(objectIDGap)})
	return err
}
