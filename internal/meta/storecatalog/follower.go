package storecatalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// Follower reads a catalog while another process saves it. It is for one goroutine.
type Follower struct {
	Store   objstore.Store
	Cluster string
	// Lister may be nil, or one that has listed the store before.
	Lister *Lister

	state *meta.State
	last  segment // the newest that state has
}

// Load returns a state with every save that was complete before the call. It may include the last save of a process that has been
// taken over, which the next generation lacks. If nothing has changed, it costs one listing and returns the same state again.
func (f *Follower) Load(ctx context.Context) (_ *meta.State, err error) {
	const attempts = 4 // a listing is not a snapshot, and listed objects may be deleted
	for range attempts {
		err = f.advance(ctx)
		if !errors.Is(err, objstore.ErrNotFound) && !errors.Is(err, ErrCorrupt) {
			break
		}
	}
	return f.state, err
}

func (f *Follower) advance(ctx context.Context) error {
	if f.Lister == nil {
		f.Lister = &Lister{}
	}
	l, err := f.Lister.list(ctx, f.Store, f.Cluster)
	if err != nil {
		return err
	}
	newest := l.newest()
	if len(l) == 0 || newest.compare(f.last.position) < 0 {
		return fmt.Errorf("%w: the newest object under %s is missing", ErrCorrupt, clusterPrefix(f.Cluster))
	}
	var state *meta.State
	chain := l.chain(newest.Generation)
	if f.state != nil && newest.Generation == f.last.Generation {
		state = f.state
		chain = slices.DeleteFunc(chain, func(s segment) bool { return s.to <= state.Index() })
	}
	state, _, err = replayChain(ctx, f.Store, state, chain)
	if err == nil {
		err = l.unread(f.Cluster, state, nil)
	}
	if err != nil {
		return err
	}
	f.state, f.last = state, newest
	return nil
}
