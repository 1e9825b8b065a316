package storecatalog

import (
	"context"

	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// Advance returns a state of the metadata with the later changes that the catalog has. It reads only those, and changes nothing.
// Nodes may be saving meanwhile, so the call may fail for an object that they have just replaced.
func Advance(ctx context.Context, store objstore.Store, cluster string, state *meta.State) (*meta.State, error) {
	m, err := markerOf(state)
	if err != nil {
		return nil, err
	}
	l, err := list(ctx, store, cluster)
	if err != nil {
		return nil, err
	}
	for _, s := range l.chain(m.Generation) {
		if s.to <= state.Index() {
			continue
		}
		if state, err = replay(ctx, store, state, s); err != nil {
			return nil, err
		}
	}
	return state, nil
}
