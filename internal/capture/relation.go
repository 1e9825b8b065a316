package capture

import (
	"context"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
)

// relation is the stream's description of a table or partition, which may be older than the catalog's.
type relation struct {
	message *pglogrepl.RelationMessage
	// The rest is for one shape and layout. positions has that of each field in the stream's rows, or -1.
	shape     *shape
	layout    *layout
	positions []int
	// agrees says that the description is that of the catalog. Otherwise its changes are left to a repair.
	agrees bool
}

// handleRelation takes a description, which PostgreSQL sends before a relation's first change and after it may have changed.
func (s *session) handleRelation(ctx context.Context, m *pglogrepl.RelationMessage, announced uint32) error {
	r := &relation{message: m}
	s.relations[m.RelationID] = r
	s.announced = m.RelationID
	isKnown := s.byRelation[m.RelationID] != nil
	if !isKnown || (s.bind(r) != nil && !r.agrees) {
		// A catalog that is older than the description would cost a needless repair. If the wait is in vain, it does.
		if err := s.control.AwaitVisible(ctx, s.current.Xid); err != nil {
			return err
		}
		if err := s.checkCatalog(ctx); err != nil {
			return err
		}
	}
	if t := s.byRelation[m.RelationID]; t != nil {
		t.noteRows(m.RelationID)
	}
	// Through the root, a partition is described after its table. One that is gone already has left rows behind.
	root := s.byRelation[announced]
	if root != nil && root.Shape.ViaRoot && root.Shape.Source.IsPartitioned && s.byRelation[m.RelationID] == nil {
		root.repairSome("a partition was removed", pass{IsSweep: true})
		s.readTimer.Reset(0)
	}
	return nil
}

// bind returns the table that takes a relation's changes, or nil.
func (s *session) bind(r *relation) *table {
	t := s.byRelation[r.message.RelationID]
	if t == nil || t.target == nil {
		return nil
	}
	if r.shape != t.Shape || r.layout != t.target.layout {
		r.match(t.Shape, t.target.layout)
	}
	return t
}

func (r *relation) match(s *shape, l *layout) {
	const isKeyFlag = 1
	r.shape = s
	r.layout = l
	r.positions = slices.Repeat([]int{-1}, len(l.columns))
	r.agrees = true
	matched, lastNumber := 0, int16(0)
	for at, sent := range r.message.Columns {
		known := slices.IndexFunc(s.Source.Columns, func(c pgsource.Column) bool { return c.Name == sent.Name })
		if known < 0 {
			r.agrees = false
			continue
		}
		c := s.Source.Columns[known]
		// Only a partition can have the columns in another order. Elsewhere, names were exchanged.
		if c.Number < lastNumber && r.message.RelationID == s.Source.OID {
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
}
