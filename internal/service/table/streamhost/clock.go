package streamhost

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/objstore"
)

var errNotOpen = errors.New("the object store is not open")

// StoreClocks returns the clock of the store at a URL. A directory has none of its own. opened returns nil while the store is not open.
func StoreClocks(url string, opened func() objstore.Store) []clock.Source {
	if url == "" || IsLocalStore(url) {
		return nil
	}
	read := func(ctx context.Context) (time.Time, error) {
		store := opened()
		if store == nil {
			return time.Time{}, errNotOpen
		}
		now, err := objstore.Now(ctx, store)
		if err == nil && now.Unix() <= 0 {
			err = clock.ErrNoClock
		}
		return now, err
	}
	return []clock.Source{{Name: "the object store", IsStore: true, Read: read}}
}

// openedStore returns the store without any limit or guard, or nil if it is not open. It does not wait.
func (s *Host) openedStore() objstore.Store {
	if store := s.reached.Load(); store != nil {
		return *store
	}
	return nil
}
