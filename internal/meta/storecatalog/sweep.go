package storecatalog

import (
	"context"
	"slices"
)

// Sweep deletes the replaced segments and bundles that listings leave out in a store with a history, such as a segment that was stored
// late. It scans that history, for as long as ctx allows. In other stores it does nothing.
func (k *Keeper) Sweep(ctx context.Context) error {
	start := k.o.Lister.start.Load()
	if start == nil {
		return nil
	}
	store, err := k.o.Store(ctx)
	if err != nil {
		return err
	}
	cluster := k.o.Log.ClusterID()
	l, err := list(ctx, store, cluster)
	if err != nil {
		return err
	}
	m, err := markerOf(k.o.Log.View())
	if err != nil {
		return err
	}
	var keys []string
	obsolete := l.obsolete()
	for _, s := range l {
		// A snapshot of a later generation is another owner's, and its save may not count.
		isLeftOut := s.compare(start.From) < 0 && l.newest().Generation == m.Generation
		if isLeftOut && slices.Contains(obsolete, s.info.Key) {
			keys = append(keys, s.info.Key)
		}
	}
	if err := store.Delete(ctx, keys...); err != nil {
		return err
	}
	listed, err := listBundles(ctx, store, cluster)
	if err != nil {
		return err
	}
	if err := k.checkNotAhead(ctx, listed); err != nil {
		return err
	}
	var all knownBundles
	if err := all.refresh(ctx, store, cluster, listed); err != nil {
		return err
	}
	return store.Delete(ctx, all.takeReplaced(cluster)...)
}
