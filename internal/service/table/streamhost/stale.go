package streamhost

import (
	"context"
	"slices"
	"time"

	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// CheckCurrent returns a [*storecatalog.StaleError] if a store shows that a cluster has gone on after a state. No node may be
// running.
func CheckCurrent(ctx context.Context, store objstore.Store, cluster string, state *meta.State) error {
	if err := storecatalog.Check(ctx, store, cluster, state); err != nil {
		return err
	}
	return checkObjectIDs(ctx, store, cluster, func() (*meta.State, error) { return state, nil })
}

// checkObjectIDs judges a store that an earlier release left without a catalog: an object whose id was never assigned shows
// that the metadata is stale. It lists the whole store, which a node does only until it has saved a catalog. In a shared store
// the ids prove nothing. view is called after the listing.
func checkObjectIDs(ctx context.Context, store objstore.Store, cluster string, view func() (*meta.State, error)) error {
	saved, err := storecatalog.Clusters(ctx, store)
	if err != nil || slices.Contains(saved, cluster) {
		return err
	}
	owners, err := Owners(ctx, store)
	if err != nil || !slices.Equal(owners, []string{cluster}) {
		return err
	}
	highest, written, err := highestObject(ctx, store)
	if err != nil {
		return err
	}
	state, err := view()
	if err != nil || highest < state.NextObject() {
		return err
	}
	return &storecatalog.StaleError{Store: store.String(), Saved: written}
}

// highestObject lists a whole store, and returns the highest id of a data object, or [streamcatalog.NoObject].
func highestObject(ctx context.Context, store objstore.Store) (highest streamcatalog.ObjectID, written time.Time, err error) {
	objects, err := objstore.ListAll(ctx, store.List, "")
	highest = streamcatalog.NoObject
	for _, o := range objects {
		if id, err := format.ParseDataKey(format.DefaultNamespace, o.Key); err == nil && id > highest {
			highest, written = id, o.Modified
		}
	}
	return highest, written, err
}

// checkCurrent is [CheckCurrent] for this node, which it stops if the metadata is stale.
func (s *Host) checkCurrent(ctx context.Context, store objstore.Store) error {
	hasCatalog, err := s.catalog.Verify(ctx, store)
	if err != nil || hasCatalog {
		return err
	}
	err = checkObjectIDs(ctx, store, s.log.ClusterID(), func() (*meta.State, error) {
		err := s.log.CatchUp(ctx)
		return s.log.View(), err
	})
	if storecatalog.IsStale(err) {
		s.fail(err)
	}
	return err
}
