package view

import (
	"context"
	"fmt"
	"maps"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Verify runs a view's whole query at the offsets of its last round, and compares the result with the view at its own. It needs the
// right to read the view and its sources.
func (s *Service) Verify(ctx context.Context, body protocol.Named) (*protocol.ViewVerification, error) {
	t, d, err := s.find(ctx, body.Name, auth.Read)
	if err != nil {
		return nil, err
	}
	c, err := loadCheckpoint(s.o.Meta.View(), t.ID)
	if err != nil {
		return nil, err
	}
	if c.Rounds == 0 {
		return nil, tableservice.Errorf(tableservice.Precondition, "view %q has not finished a round yet; see 'tidemark view describe %[1]s --wait'", t.Name)
	}
	request := task{Op: opVerify, Program: d.Planned.Program, View: new(inputOf(t, nil, c.View, nil)), Sources: map[string]input{}}
	sources := map[string]*tablecatalog.Table{}
	for name, p := range c.Sources {
		if err := s.o.Authorize(ctx, name, auth.Read); err != nil {
			return nil, err
		}
		if sources[name], err = s.o.Catalog.ByID(p.Table); err != nil {
			return nil, tableservice.Errorf(tableservice.Precondition, "the table %q of the view's last round is gone; see 'tidemark view describe %s --wait'", name, t.Name)
		}
		request.Sources[name] = inputOf(sources[name], nil, s.remaining(p), nil)
	}
	var result protocol.ViewVerification
	if err := s.run(ctx, request, &result, &output{}); err != nil {
		return nil, err
	}
	if result.Missing+result.Extra > 0 {
		result.Unchecked, err = s.findUnchecked(auth.WithoutSession(ctx), t, d, c)
	}
	return &result, err
}

// remaining leaves out the buckets of partitions that are gone.
func (s *Service) remaining(p position) position {
	state := s.o.Meta.View()
	p.Buckets = maps.Clone(p.Buckets)
	maps.DeleteFunc(p.Buckets, func(b bucket, _ span) bool {
		_, exists := state.Bucket(p.id(b))
		return !exists
	})
	return p
}

// findUnchecked says why a table could not be read as it was at a checkpoint, or returns "".
func (s *Service) findUnchecked(ctx context.Context, t *tablecatalog.Table, d *definition, c checkpoint) (string, error) {
	if c.Outlives {
		return "the view has rows, or totals of rows, that its source no longer has", nil
	}
	if c.Repairs != d.Repairs {
		return "a source was repaired after the last round", nil
	}
	view, err := s.observe(ctx, t)
	if err != nil {
		return "", err
	}
	for _, now := range view.Buckets {
		if !t.Keyed() && now.Start > 0 {
			return "the view's own log has been trimmed", nil
		}
	}
	for name, was := range c.Sources {
		source, err := s.o.Catalog.ByID(was.Table)
		if err != nil {
			return "", err
		}
		now, err := s.observe(ctx, source)
		if err != nil {
			return "", err
		}
		if hashColumns(source, d.Planned.Columns[name]) != was.Columns {
			return fmt.Sprintf("a column of table %q was changed after the last round", name), nil
		}
		if source.Options.VersionedDeletes && now.since(was) > 0 {
			return fmt.Sprintf("table %q has versioned deletes, so it cannot be read as of the last round", name), nil
		}
		for b, before := range was.Buckets {
			after, exists := now.Buckets[b]
			if !exists || (!source.Keyed() && after.Start > before.Start) {
				return fmt.Sprintf("table %q has lost rows after the last round", name), nil
			}
		}
	}
	return "", nil
}
