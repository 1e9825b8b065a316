package rebuild

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Plan is what a rebuild or an alteration would make of a table.
type Plan struct {
	Table *tablecatalog.Table
	Shape protocol.Reshape
	// Refill is nil if the rows are copied from Table.
	Refill *Refill
	// Schema and Options describe the new table.
	Schema  *arrow.Schema
	Options protocol.Options
	// ChangesRows is set for an UPDATE, DELETE or MERGE on a log.
	ChangesRows bool
	// IsInPlace is set for an alteration. Its Shape has only Drop, Rename and Types, which may name the fields of structs.
	IsInPlace bool
}

// checkPlan asks the jobs that may fill the table, and returns all notes on the rebuild.
func (s *Service) checkPlan(ctx context.Context, r *record, old *tablecatalog.Table, p *plan) ([]string, error) {
	options, err := tablecatalog.ResolveOptions(p.options, p.schema)
	if err != nil {
		return nil, err
	}
	planned := Plan{Table: old, Shape: r.Shape, Refill: r.Refill, Schema: p.schema, Options: options, ChangesRows: r.Changes != nil}
	notes := s.refillNotes(old, r.Refill)
	more, err := s.askFillers(ctx, planned)
	return append(notes, more...), err
}

// CheckAlteration implements [tableservice.AlterationCheck]. The jobs that fill a table have the same say in a change of its existing
// columns as in a rebuild. Their notes become warnings.
func (s *Service) CheckAlteration(ctx context.Context, t *tablecatalog.Table, a protocol.Alteration) error {
	if len(a.Drop)+len(a.Rename)+len(fieldsOf(a.Widen)) == 0 {
		return nil
	}
	schema, err := s.o.Catalog.AlteredSchema(t, a)
	if err != nil {
		return err
	}
	shape := protocol.Reshape{Drop: a.Drop, Rename: a.Rename, Types: a.Widen}
	notes, err := s.askFillers(ctx, Plan{Table: t, Shape: shape, Schema: schema, Options: t.Options, IsInPlace: true})
	for _, note := range notes {
		warning.Add(ctx, "%s", note)
	}
	return err
}

func (s *Service) askFillers(ctx context.Context, plan Plan) (notes []string, err error) {
	for _, kind := range slices.Sorted(maps.Keys(s.fillers)) {
		more, err := s.fillers[kind].CheckPlan(ctx, plan)
		if err != nil {
			return nil, err
		}
		notes = append(notes, more...)
	}
	return notes, nil
}
