package storecatalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	"github.com/tidemark-io/tidemark/objstore"
)

// startKey names the copy of a [listingStart], for a process that has not listed the catalog yet.
const startKey = Prefix + "start"

// listingStart says where the listings of a cluster's catalog may begin. It is stored only after a snapshot that has all changes of
// the earlier segments, so an outdated one only makes a listing longer.
type listingStart struct {
	Cluster string   `json:"cluster"`
	From    position `json:"from"`
}

// Lister lists the catalog of one store. Once that has shown a history of deleted objects, listings begin at the oldest segment of the
// one before. It is safe for concurrent use, and its zero value is ready.
type Lister struct {
	start atomic.Pointer[listingStart] // nil until the store has shown a history
}

// listWhole lists a prefix, and returns a nil start. In a store with a history it returns where listings begin instead. That is the
// zero value if it is unknown.
func (r *Lister) listWhole(ctx context.Context, store objstore.Store, prefix string) ([]objstore.Info, *listingStart, error) {
	if start := r.start.Load(); start != nil {
		return nil, start, nil
	}
	objects, err := objstore.ListAll(ctx, storeretry.UnlessSlow(storeretry.UnlessEmpty(store.List)), prefix)
	if !errors.Is(err, storeretry.ErrHistory) {
		return objects, nil, err
	}
	data, err := store.Get(ctx, startKey)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return nil, nil, err
	}
	start := &listingStart{}
	if json.Unmarshal(data, start) != nil {
		start = &listingStart{}
	}
	r.start.CompareAndSwap(nil, start)
	return nil, start, nil
}

// list returns the segments of a cluster. In a store with a history it may lack some that a listed snapshot replaces.
func (r *Lister) list(ctx context.Context, store objstore.Store, cluster string) (listing, error) {
	objects, start, err := r.listWhole(ctx, store, clusterPrefix(cluster)+logDir)
	if start != nil {
		objects, err = r.listFrom(ctx, store, cluster, *start)
	}
	return segmentsOf(objects, cluster), err
}

// listFrom lists all segments unless those from the start on have a snapshot of their newest generation.
func (r *Lister) listFrom(ctx context.Context, store objstore.Store, cluster string, start listingStart) ([]objstore.Info, error) {
	prefix := clusterPrefix(cluster) + logDir
	list := storeretry.Resuming(store.List)
	if start.Cluster == cluster {
		list = storeretry.StartingAfter(list, fmt.Sprintf("%s%020d-%020d", prefix, start.From.Generation, start.From.Sequence))
	}
	objects, err := objstore.ListAll(ctx, list, prefix)
	if err != nil {
		return nil, err
	}
	l := segmentsOf(objects, cluster)
	if len(l.chain(l.newest().Generation)) > 0 {
		r.start.Store(&listingStart{Cluster: cluster, From: l[0].position})
	} else if start.Cluster == cluster {
		return r.listFrom(ctx, store, cluster, listingStart{})
	}
	return objects, nil
}

// Look lists a store's catalogs and claims. In a store with a history it lists only the catalog that was saved last.
func (r *Lister) Look(ctx context.Context, store objstore.Store) (Survey, error) {
	objects, start, err := r.listWhole(ctx, store, Prefix)
	if start == nil {
		return surveyOf(objects), err
	}
	if start.Cluster != "" {
		s, err := r.lookFrom(ctx, store, *start)
		if err != nil || (s.Generation > 0 && len(s.Clusters()) > 0) {
			return s, err
		}
	}
	objects, err = objstore.ListAll(ctx, storeretry.Resuming(store.List), Prefix)
	s := surveyOf(objects)
	if clusters := s.Clusters(); err == nil && len(clusters) == 1 {
		if l := segmentsOf(objects, clusters[0]); len(l) > 0 {
			r.start.Store(&listingStart{Cluster: clusters[0], From: l[0].position})
		}
	}
	return s, err
}

func (r *Lister) lookFrom(ctx context.Context, store objstore.Store, start listingStart) (Survey, error) {
	segments, err := r.listFrom(ctx, store, start.Cluster, start)
	if err != nil {
		return Survey{}, err
	}
	claims, err := listClaims(ctx, store, start.From.Generation)
	s := surveyOf(slices.Concat(segments, claims))
	s.isPartial = true
	return s, err
}

// putStart follows a snapshot that counts. A start that is not stored only makes the first listing of other processes longer.
func (r *Lister) putStart(ctx context.Context, store objstore.Store) {
	if start := r.start.Load(); start != nil && start.Cluster != "" {
		data, _ := json.Marshal(start) // plain data
		_ = store.Put(ctx, startKey, data)
	}
}
