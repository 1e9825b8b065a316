package streamhost

import (
	"context"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/objstore"
)

// MarkedBucket returns a function that opens the bucket for a user other than the stream engine. It records in metadata
// which bucket is the cluster's, so that a start with another store is refused. Once it has succeeded it does no I/O.
// Writes and deletions wait until the catalog has the metadata that this node has applied.
func (s *Host) MarkedBucket() func(context.Context) (objstore.Store, error) {
	var marked atomic.Pointer[objstore.Store]
	return func(ctx context.Context) (objstore.Store, error) {
		if store := marked.Load(); store != nil {
			return *store, nil
		}
		if err := s.reach(ctx); err != nil {
			return nil, err
		}
		done, err := s.take(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
		if err := s.markBucket(ctx); err != nil {
			return nil, err
		}
		var store objstore.Store = guardedStore{objstore.LimitedUploads(s.store, s.calls, s.parts), s, s.catalog.Save}
		marked.Store(&store)
		return store, nil
	}
}
