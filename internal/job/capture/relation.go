package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// isKeyFlag marks the columns of the replica identity in a description.
const isKeyFlag = 1

// relation is the stream's description of a table or partition, which may be older than the catalog's.
type relation struct {
	message *pglogrepl.RelationMessage
	// mappings has one for each table that shows its rows.
	mappings map[*table]*mapping
	// xid is the transaction of the description. mayBeNewer is set if the catalog may not show that yet.
	xid        uint32
	mayBeNewer bool
}

// mapping says where the stream's rows have the fields of one shape and layout.
type mapping struct {
	shape  *shape
	layout *layout
	// positions has that of each field in the stream's rows, or -1. Such a field has the text in fixed, which is nil for null.
	positions []int
	fixed     [][]byte
	enums     []enumField
	// isExact says that the description matches the catalog, and agrees that its rows can be stored. Others are left to a repair.
	isExact, agrees bool
	// mayHideChange marks an exact one that a change of the catalog could have caused all the same.
	mayHideChange bool
}

// enumField is a field whose values have labels.
type enumField struct {
	field int
	enums *pgvalue.Enums
}

// handleRelation takes a description, which PostgreSQL sends before a relation's first change and after it may have changed.
func (f *follower) handleRelation(ctx context.Context, m *pglogrepl.RelationMessage, announced uint32) error {
	r := &relation{message: m, xid: f.position.current.Xid}
	f.relations[m.RelationID] = r
	f.announced = m.RelationID
	tables := f.tables.byRelation[m.RelationID]
	differs := func(t *table) bool {
		return t.target != nil && (!r.mappingFor(t).isExact || r.mappingFor(t).mayHideChange)
	}
	if len(tables) == 0 || slices.ContainsFunc(tables, differs) {
		// A catalog that is older than the description would cost a needless repair. If the wait is in vain, it does.
		isVisible, err := f.conns.control.AwaitVisible(ctx, f.position.current.Xid)
		if err != nil {
			return err
		}
		r.mayBeNewer = !isVisible
		r.mappings = nil
		if err := f.catalog.check(ctx); err != nil {
			return err
		}
	}
	for _, t := range f.tables.byRelation[m.RelationID] {
		t.noteRows(m.RelationID)
		if r.mayBeNewer && t.target != nil && r.mappingFor(t).mayHideChange {
			t.repairAll("changes came before the catalog showed their transaction")
			f.timers.readAfter(0)
		}
	}
	// Through the root, a partition is described after its table. One that is gone already has left rows behind.
	for _, root := range f.tables.byRelation[announced] {
		if root.Shape.ViaRoot && root.Shape.Source.IsPartitioned && len(f.tables.byRelation[m.RelationID]) == 0 {
			root.repairSome("a partition was removed", pass{IsSweep: true})
			f.timers.readAfter(0)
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
	r.mappings[t] = newMapping(r, t.Shape, t.target.layout, t.Repair.defaults())
	return r.mappings[t]
}

// newMapping accepts an older description if columns were only added since, or only dropped. Both at once may be a rename.
func newMapping(r *relation, s *shape, l *layout, defaults map[int16][]byte) *mapping {
	m := &mapping{shape: s, layout: l, positions: slices.Repeat([]int{-1}, len(l.columns)), fixed: make([][]byte, len(l.columns))}
	isRoot := r.message.RelationID == s.Source.OID
	fits := !s.Source.IsMultiset() || r.message.ReplicaIdentity == 'f'
	hasOthers, hasWiderKey, lastNumber := false, false, int16(0)
	for at, sent := range r.message.Columns {
		known := slices.IndexFunc(s.Source.Columns, func(c pgsource.Column) bool { return c.Name == sent.Name && !c.IsAdded() })
		if known < 0 {
			hasOthers = true
			continue
		}
		c := s.Source.Columns[known]
		hasWiderKey = hasWiderKey || (sent.Flags&isKeyFlag != 0 && !slices.Contains(s.Source.Key, c.Number))
		// Only a partition can have the columns in another order. Elsewhere, names were exchanged.
		fits = fits && (c.Number > lastNumber || !isRoot)
		lastNumber = max(lastNumber, c.Number)
		if _, isCaptured := s.Stored[c.Number]; isCaptured {
			fits = m.add(c, sent, at) && fits
		}
	}
	lacksSome := false
	for field, c := range l.columns {
		switch {
		case c.Number == pgsource.RelationColumn:
			m.fixed[field] = fmt.Append(nil, r.message.RelationID)
		case c.Number == pgsource.NumberColumn:
			m.fixed[field] = firstNumber
		case c.Number > 0 && m.positions[field] < 0:
			lacksSome = true
			m.fixed[field] = defaults[c.Number]
			fits = fits && !hasOthers && c.Number > lastNumber && !slices.Contains(l.key, field)
		}
	}
	mayHaveOthers := s.Source.HasInheritors() && !isRoot
	m.isExact = fits && !lacksSome && (!hasOthers || mayHaveOthers)
	hasNewIdentity := hasWiderKey
	if r.message.ReplicaIdentity == 'f' { // which flags every column
		hasNewIdentity = !s.Source.HasFullIdentity && len(s.Source.Partitions) == 0
	}
	m.mayHideChange = m.isExact && (hasOthers || hasNewIdentity)
	// A column that was altered since may have taken the name of one that was dropped.
	isAltered := func(c pgsource.Column) bool { return !c.IsAdded() && int32(c.Xmin-r.xid) >= 0 }
	fits = fits && (!hasOthers || !slices.ContainsFunc(s.columns(), isAltered))
	m.agrees = m.isExact || (fits && !r.mayBeNewer)
	return m
}

// add reports whether the stream's values belong to a column.
func (m *mapping) add(c pgsource.Column, sent *pglogrepl.RelationMessageColumn, at int) bool {
	field := m.layout.schema.FieldIndices(c.Name)[0]
	m.positions[field] = at
	if c.Enums != nil {
		m.enums = append(m.enums, enumField{field: field, enums: c.Enums})
	}
	if slices.Contains(m.layout.key, field) && sent.Flags&isKeyFlag == 0 {
		return false
	}
	if sent.DataType == c.TypeOID && sent.TypeModifier == c.Modifier {
		return true
	}
	former := pgsource.Column{TypeOID: sent.DataType, Type: pgvalue.Of(sent.DataType, sent.TypeModifier)}
	return (isPlainText(former.TypeOID) || former.Type.Kind == pgvalue.Decimal) && keepsValues(former, c)
}
