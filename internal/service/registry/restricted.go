package registry

import (
	"context"
	"slices"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

// Restricted returns a source that finds a schema by its id or GUID only if the caller sees one of its subjects, and reports
// [schema.ErrHidden] otherwise. Whoever names a subject must have checked that.
func (r *Registry) Restricted(sees func(ctx context.Context, subject string) bool) schema.Source {
	return restricted{r, sees}
}

type restricted struct {
	*Registry
	sees func(ctx context.Context, subject string) bool
}

func (r restricted) ByID(ctx context.Context, id int32) (*schema.Schema, error) {
	return r.find(ctx, func(s *State) (*schema.Schema, error) {
		found, err := s.Schema(id)
		if err == nil && !slices.ContainsFunc(s.Uses(id, true), func(use wire.SubjectVersion) bool { return r.sees(ctx, use.Subject) }) {
			return nil, schema.ErrHidden
		}
		return found, err
	})
}

func (r restricted) ByGUID(ctx context.Context, guid uuid.UUID) (*schema.Schema, error) {
	found, err := r.Registry.ByGUID(ctx, guid)
	if err != nil {
		return nil, err
	}
	return r.ByID(ctx, found.ID)
}
