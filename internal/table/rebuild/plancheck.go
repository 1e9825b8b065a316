package rebuild

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Plan is what a rebuild would make of a table.
type Plan struct {
	Table *tablecatalog.Table
	Shape protocol.Reshape
	// Refill is nil if the rows are copied from Table.
	Refill *Refill
	// Schema and Options are those of the new table.
	Schema  *arrow.Schema
	Options protocol.Options
}

// checkPlan asks the jobs that may fill the table, and returns all notes on the rebuild.
func (s *Service) checkPlan(ctx context.Context, r *record, old *tablecatalog.Table, p *plan) ([]string, error) {
	options, err := tablecatalog.ResolveOptions(p.options, p.schema)
	if err != nil {
		return nil, err
	}
	planned := Plan{Table: old, Shape: r.Shape, Refill: r.Refill, Schema: p.schema, Options: options}
	notes := s.refillNotes(old, r.Refill)
	if old.Keyed() && !s.o.Catalog.KeepsChangelogTopics() {
		notes = append(notes, "Until every node runs release 0.6.0, a rebuild creates the changelog topic anew. Restart its consumers from the beginning.")
	}
	for _, kind := range slices.Sorted(maps.Keys(s.fillers)) {
		more, err := s.fillers[kind].CheckPlan(ctx, planned)
		if err != nil {
			return nil, err
		}
		notes = append(notes, more...)
	}
	return notes, nil
}
