package storecatalog

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// Advance returns a state of the metadata with the later changes that the catalog has. It reads only those, and changes nothing.
// Nodes may be saving meanwhile, so the call may fail for an object that they have just replaced.
func (k *Keeper) Advance(ctx context.Context, store objstore.Store, state *meta.State) (*meta.State, error) {
	m, err := markerOf(state)
	if err != nil {
		return nil, err
	}
	l, err := k.o.Lister.list(ctx, store, k.o.Log.ClusterID())
	if err != nil {
		return nil, err
	}
	later := slices.DeleteFunc(l.chain(m.Generation), func(s segment) bool { return s.to <= state.Index() })
	state, _, err = replayChain(ctx, store, state, later)
	return state, err
}
