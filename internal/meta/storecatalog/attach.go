package storecatalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// savesPerListing is how often a node looks for the bundles of other nodes, only to delete those that are replaced.
const savesPerListing = 30

// knownBundles is what a keeper knows of the bundles in the store. Its lock is never held together with the keeper's turn.
type knownBundles struct {
	mu        sync.Mutex          // held while a bundle is saved
	names     map[bundle][]string // of the attachments in each
	sequence  uint64              // the highest that was listed or tried
	savesLeft int                 // until the next listing
}

// Attach saves the metadata and then replaces attachments, with one PUT. Each name is one element of a key.
// owned is metadata by which this node alone may write them: a recovery takes the value with the latest.
func (k *Keeper) Attach(ctx context.Context, node int32, owned *meta.State, values map[string][]byte) error {
	if err := k.Save(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	store, err := k.o.Store(ctx)
	if err != nil {
		return err
	}
	m, err := markerOf(owned)
	if err != nil {
		return err
	}
	return k.saveBundle(ctx, store, bundle{generation: m.Generation, index: owned.Index(), node: node, count: uint64(len(values))}, values)
}

// saveBundle gives a bundle the next sequence, writes it, and deletes the bundles that are now replaced.
func (k *Keeper) saveBundle(ctx context.Context, store objstore.Store, b bundle, values map[string][]byte) error {
	known, cluster := &k.bundles, k.o.Log.ClusterID()
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.savesLeft == 0 {
		listed, err := k.recentBundles(ctx, store, b)
		if err != nil {
			return err
		}
		if err := k.checkNotAhead(ctx, listed); err != nil {
			return err
		}
		if err := known.refresh(ctx, store, cluster, listed); err != nil {
			return err
		}
		known.savesLeft = savesPerListing
	}
	known.sequence++ // also if the PUT fails, since it may still arrive
	b.sequence = known.sequence
	if err := b.write(ctx, store, cluster, values); err != nil {
		return err
	}
	known.savesLeft--
	known.names[b] = slices.Collect(maps.Keys(values))
	_ = store.Delete(ctx, known.takeReplaced(cluster)...) // the next listing finds what stays
	return nil
}

// recentBundles returns all bundles, newest first. In a store with a history, it lists only those that could be newer than the next one,
// adds the known ones, and leaves the others to [Keeper.Sweep]. A known one that is gone was replaced, and so are all that it replaces.
func (k *Keeper) recentBundles(ctx context.Context, store objstore.Store, next bundle) ([]bundle, error) {
	cluster := k.o.Log.ClusterID()
	if k.o.Lister.start.Load() == nil {
		return listBundles(ctx, store, cluster)
	}
	listed, err := listBundlesFrom(ctx, store, cluster, next)
	for b := range k.bundles.names {
		if !slices.Contains(listed, b) {
			listed = append(listed, b)
		}
	}
	slices.SortStableFunc(listed, newestFirst)
	return listed, err
}

// checkNotAhead fails if a listed bundle is of later metadata than the cluster has, as when both the metadata and the catalog's
// log were lost. It would win over whatever is saved now.
func (k *Keeper) checkNotAhead(ctx context.Context, listed []bundle) error {
	if len(listed) == 0 {
		return nil
	}
	if err := k.o.Log.CatchUp(ctx); err != nil {
		return err
	}
	state := k.o.Log.View()
	m, err := markerOf(state)
	if err != nil {
		return err
	}
	newest := listed[0]
	if cmp.Or(cmp.Compare(newest.generation, m.Generation), cmp.Compare(newest.index, state.Index())) > 0 {
		return fmt.Errorf("the object %s was saved under metadata that has since been lost: move it out of the store", newest.key(k.o.Log.ClusterID()))
	}
	return nil
}

// refresh makes the listed bundles the known ones. A corrupt one stays unknown, so that it is kept for a recovery to report.
func (known *knownBundles) refresh(ctx context.Context, store objstore.Store, cluster string, listed []bundle) error {
	names := map[bundle][]string{}
	for _, b := range listed {
		known.sequence = max(known.sequence, b.sequence)
		switch {
		case b.single != "":
			names[b] = []string{b.single}
		case known.names[b] != nil:
			names[b] = known.names[b]
		default:
			values, err := b.read(ctx, store, cluster)
			if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, ErrCorrupt) {
				continue
			}
			if err != nil {
				return err
			}
			names[b] = slices.Collect(maps.Keys(values))
		}
	}
	known.names = names
	return nil
}

// takeReplaced forgets the bundles whose attachments are all in later ones, and returns their keys.
func (known *knownBundles) takeReplaced(cluster string) (keys []string) {
	seen := map[string]bool{}
	for _, b := range slices.SortedFunc(maps.Keys(known.names), newestFirst) {
		before := len(seen)
		for _, name := range known.names[b] {
			seen[name] = true
		}
		if len(seen) == before {
			keys = append(keys, b.key(cluster))
			delete(known.names, b)
		}
	}
	return keys
}
