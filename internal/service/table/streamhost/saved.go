package streamhost

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// SavedMetadata returns this node's metadata with the later changes that other nodes have saved in the object store, if that is in use.
// It does not need the metadata log's backend.
func (s *Host) SavedMetadata(ctx context.Context) (*meta.State, error) {
	view, store := s.log.View(), s.reached.Load()
	if store == nil || !StoreInUse(view) {
		return view, nil
	}
	return s.catalog.Advance(ctx, *store, view)
}
