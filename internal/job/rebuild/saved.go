package rebuild

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// describeSaveTime is how long the description of a rebuild waits for the object store.
const describeSaveTime = 2 * time.Second

// RecoveryCatalog is the copy of the metadata from which a recovery starts. A swap shows in the metadata before that has it.
type RecoveryCatalog interface {
	// SaveCatalog returns once the copy has everything that this node had applied before the call.
	SaveCatalog(context.Context) error
	// SavedCatalog returns a state that the copy is known to have, or nil.
	SavedCatalog() *meta.State
}

// SaveSwap returns once a recovery would find a table under its name, and not one that it has replaced. It makes no request if that
// is known already.
func (s *Service) SaveSwap(ctx context.Context, t *tablecatalog.Table) error {
	if s.o.Recovery == nil {
		return nil
	}
	if saved := s.o.Recovery.SavedCatalog(); saved != nil {
		if named, exists := saved.Table(t.Name); exists && named.ID == t.ID {
			return nil
		}
	}
	return s.o.Recovery.SaveCatalog(ctx)
}

// isSwapSaved takes the table that had the name before a record was read, which may be the one that was swapped.
func (s *Service) isSwapSaved(ctx context.Context, t *tablecatalog.Table) bool {
	ctx, cancel := context.WithTimeout(ctx, describeSaveTime)
	defer cancel()
	if now, err := s.o.Catalog.Table(t.Name); err == nil {
		t = now
	}
	return s.SaveSwap(ctx, t) == nil
}
