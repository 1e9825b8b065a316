package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
)

// relation is the stream's description of a table or partition, which may be older than the catalog's.
type relation struct {
	message *pglogrepl.RelationMessage
	// mappings has one for each table that shows its rows.
	mappings map[*table]*mapping
}

// mapping says where the stream's rows have the fields of one shape and layout.
type mapping struct {
	shape  *shape
	layout *layout
	// positions has that of each field in the stream's rows, or -1. oid is the value of [pgsource.RelationColumn].
	positions []int
	oid       []byte
	// agrees says that the description is that of the catalog. Otherwise its changes are left to a repair.
	agrees bool
}

// handleRelation takes a description, which PostgreSQL sends before a relation's first change and after it may have changed.
func (s *session) handleRelation(ctx context.Context, m *pglogrepl.RelationMessage, announced uint32) error {
	r := &relation{message: m}
	s.relations[m.RelationID] = r
	s.announced = m.RelationID
	tables := s.byRelation[m.RelationID]
	disagrees := func(t *table) bool { return t.target != nil && !r.mappingFor(t).agrees }
	if len(tables) == 0 || slices.ContainsFunc(tables, disagrees) {
		// A catalog that is older than the description would cost a needless repair. If the wait is in vain, it does.
		if err := s.control.AwaitVisible(ctx, s.current.Xid); err != nil {
			return err
		}
		if err := s.checkCatalog(ctx); err != nil {
			return err
		}
	}
	for _, t := range s.byRelation[m.RelationID] {
		t.noteRows(m.RelationID)
	}
	// Through the root, a partition is described after its table. One that is gone already has left rows behind.
	for _, root := range s.byRelation[announced] {
		if root.Shape.ViaRoot && root.Shape.Source.IsPartitioned && len(s.byRelation[m.RelationID]) == 0 {
			root.repairSome("a partition was removed", pass{IsSweep: true})
			s.readTimer.Reset(0)
		}
	}
	return nil
}

// mappingFor takes a table that has a target.
func (r *relation) mappingFor(t *table) *mapping {
	known := r.mappings[t]
	if known != nil && known.shape == t.Shape && known.layout == t.target.layout {
		return known
	}
	if r.mappings == nil {
		r.mappings = map[*table]*mapping{}
	}
	r.mappings[t] = newMapping(r.message, t.Shape, t.target.layout)
	return r.mappings[t]
}

func newMapping(message *pglogrepl.RelationMessage, s *shape, l *layout) *mapping {
	const isKeyFlag = 1
	r := &mapping{shape: s, layout: l, positions: slices.Repeat([]int{-1}, len(l.columns)), oid: fmt.Append(nil, message.RelationID), agrees: true}
	mayHaveMore := s.Source.HasInheritors() && message.RelationID != s.Source.OID
	matched, lastNumber := 0, int16(0)
	if s.Source.IsCombined() {
		matched++
	}
	for at, sent := range message.Columns {
		known := slices.IndexFunc(s.Source.Columns, func(c pgsource.Column) bool { return c.Name == sent.Name })
		if known < 0 {
			r.agrees = r.agrees && mayHaveMore
			continue
		}
		c := s.Source.Columns[known]
		// Only a partition can have the columns in another order. Elsewhere, names were exchanged.
		if c.Number < lastNumber && message.RelationID == s.Source.OID {
			r.agrees = false
		}
		lastNumber = c.Number
		if _, isCaptured := s.Stored[c.Number]; !isCaptured {
			continue
		}
		field := l.schema.FieldIndices(c.Name)[0]
		if sent.DataType != c.TypeOID || (slices.Contains(l.key, field) && sent.Flags&isKeyFlag == 0) {
			continue
		}
		r.agrees = r.agrees && sent.TypeModifier == c.Modifier
		r.positions[field] = at
		matched++
	}
	r.agrees = r.agrees && matched == len(s.Stored)
	return r
}
