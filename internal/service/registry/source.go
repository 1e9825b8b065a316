package registry

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

var _ schema.Source = (*Registry)(nil)

var errPending = errors.New("the latest change of the schema registry waits for the object store")

// find answers from this node's state, and asks the metadata log only before it reports that something is absent.
func (r *Registry) find(ctx context.Context, get func(*State) (*schema.Schema, error)) (*schema.Schema, error) {
	s, err := r.Local()
	if err != nil {
		return nil, err
	}
	found, err := get(s)
	if !errors.Is(err, schema.ErrNotFound) {
		return found, err
	}
	s, err = r.State(ctx)
	if err != nil {
		return nil, err
	}
	found, err = get(s)
	if errors.Is(err, schema.ErrNotFound) && s.pending() && r.helpFailed() {
		return nil, errPending
	}
	return found, err
}

// ByID implements [schema.Source].
func (r *Registry) ByID(ctx context.Context, id int32) (*schema.Schema, error) {
	return r.find(ctx, func(s *State) (*schema.Schema, error) { return s.Schema(id) })
}

// ByGUID implements [schema.Source].
func (r *Registry) ByGUID(ctx context.Context, guid uuid.UUID) (*schema.Schema, error) {
	return r.find(ctx, func(s *State) (*schema.Schema, error) {
		id, err := s.IDOf(guid)
		if err != nil {
			return nil, err
		}
		return s.Schema(id)
	})
}

// Latest implements [schema.Source].
func (r *Registry) Latest(ctx context.Context, subject string) (*schema.Schema, error) {
	return r.find(ctx, func(s *State) (*schema.Schema, error) {
		e, err := s.Entry(subject, wire.Latest, false)
		if err != nil {
			return nil, err
		}
		return s.Schema(e.ID)
	})
}

// InSubject implements [schema.Source].
func (r *Registry) InSubject(ctx context.Context, subject string, id int32) (bool, error) {
	_, err := r.find(ctx, func(s *State) (*schema.Schema, error) {
		if !slices.ContainsFunc(s.subjects[subject].Versions, func(e Entry) bool { return e.ID == id && !e.Deleted }) {
			return nil, schema.ErrNotFound
		}
		return s.Schema(id)
	})
	if errors.Is(err, schema.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// History implements [schema.Source] from this node's state. It returns fewer versions if they are large.
func (r *Registry) History(ctx context.Context, subject string) ([]*schema.Schema, error) {
	const maxTextBytes = 4 << 20
	s, err := r.Local()
	if err != nil {
		return nil, err
	}
	var versions []*schema.Schema
	size := 0
	for _, e := range slices.Backward(s.entries(subject, false)) {
		if len(versions) == schema.MaxHistory || size > maxTextBytes {
			break
		}
		found, err := s.Schema(e.ID)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		versions = append(versions, found)
		size += found.TextBytes()
	}
	slices.Reverse(versions)
	return versions, nil
}
