package registry

import (
	"context"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// Has reports whether a state has a version of another registry as that has it. If not, the error is the one that
// [Registry.Import] would return, or nil.
func (r *Registry) Has(ctx context.Context, s *State, v schema.Version) (bool, error) {
	_, writes, err := r.planImport(ctx, s, v)
	return err == nil && len(writes) == 0, err
}

// ReserveID durably keeps registrations from getting an id that another registry has given to a schema which is not here. An import
// can still fill it. An id that is or was in use is left as it is.
func (r *Registry) ReserveID(ctx context.Context, id int32) error {
	return r.change(ctx, func(_ context.Context, s *State) ([]write, error) {
		if id <= 0 || s.schemas[id] != nil {
			return nil, nil
		}
		return []write{newWrite(idKey(id), &schemaRecord{})}, nil
	})
}

// Reserved reports whether an id was set aside by [Registry.ReserveID] and has never had a schema.
func (s *State) Reserved(id int32) bool {
	record := s.schemas[id]
	return record != nil && record.Digest == uuid.Nil()
}
