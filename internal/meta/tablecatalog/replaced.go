package tablecatalog

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// restColumn is where an ingestion keeps the values that fit no other column.
const restColumn = "_rest"

// MovedFields has the id that a table has for each column or field of one that it has replaced, unless that is the same. It has -1
// for those whose values it lacks. Names would not do, since a new column can take that of a dropped one.
type MovedFields map[int32]int32

// Remaining returns the newest version of a table that rebuilds have replaced, without the columns and fields whose values the present
// table has lost. The key always stays. So does _rest, unless any other has gone, since it may have values of that.
func (t *Table) Remaining(present *Table) arrowcast.Version {
	remaining := t.RemainingWithRest(present)
	if remaining.Has(t.Newest()) && !present.HasDropped() {
		return remaining
	}
	return remaining.Keeping(func(f arrowcast.Field) bool { return f.Path[0] != restColumn })
}

// RemainingWithRest is [Table.Remaining] for a caller that removes the lost values from _rest itself.
func (t *Table) RemainingWithRest(present *Table) arrowcast.Version {
	ids := t.counterparts(present)
	return t.Newest().Keeping(func(f arrowcast.Field) bool {
		_, stays := ids[f.ID]
		return stays || slices.Contains(t.Options.PrimaryKey, f.Path[0])
	})
}

// HasDropped reports whether an alteration has dropped a column or field.
func (t *Table) HasDropped() bool {
	return slices.ContainsFunc(t.Versions, func(earlier arrowcast.Version) bool { return !t.Newest().Has(earlier) })
}

// HasColumnsOf reports whether the table has each column of one that it has replaced, under the name that its rebuilds have left it.
func (t *Table) HasColumnsOf(former *Table) bool {
	renames, _ := t.Lineage().RenamesSince(former.Identity())
	ids := former.counterparts(t)
	was, now := former.Newest(), t.Newest()
	for i, f := range was.Schema.Fields() {
		id, stays := ids[was.Fields[i]]
		at := slices.Index(now.Fields, id)
		if !stays || at < 0 || now.Schema.Field(at).Name != renames.Name(f.Name) {
			return false
		}
	}
	return true
}

// counterparts is [arrowcast.Version.Counterparts] for a replaced table and the present one.
func (t *Table) counterparts(present *Table) map[int32]int32 {
	moved, isKnown := present.Lifecycle.Moved[t.ID]
	if !isKnown { // release 0.10.0 has replaced it
		renames, _ := present.Lineage().RenamesSince(t.Identity())
		return present.matchNames(t.Newest(), renames)
	}
	ids := map[int32]int32{}
	exists := present.Newest().IDs()
	for id := range t.Newest().IDs() {
		now, hasMoved := moved[id]
		if !hasMoved {
			now = id
		}
		if exists[now] {
			ids[id] = now
		}
	}
	return ids
}

func (t *Table) matchNames(former arrowcast.Version, renames routing.Renames) map[int32]int32 {
	var positions []int
	for _, f := range former.Schema.Fields() {
		positions = append(positions, t.positionOfFirst(renames.Name(f.Name)))
	}
	return former.Counterparts(t.Newest(), positions)
}

// positionOfFirst returns where the table now has the first column that had a name, or -1.
func (t *Table) positionOfFirst(name string) int {
	for _, version := range t.Versions {
		if at := version.Schema.FieldIndices(name); len(at) > 0 {
			return slices.Index(t.Newest().Fields, version.Fields[at[0]])
		}
	}
	return -1
}

// Moved returns [Lifecycle.Moved] for the successor of a table. kept is the part of old's newest version whose values the successor
// may have, under the names that renames gives.
func (c *Catalog) Moved(old, successor *Table, kept arrowcast.Version, renames routing.Renames) map[meta.TableID]MovedFields {
	step := successor.matchNames(kept, renames)
	all := map[meta.TableID]MovedFields{old.ID: old.movedFields(step)}
	if at := old.Newest().Schema.FieldIndices(restColumn); len(at) > 0 && len(step) < len(old.Newest().IDs()) {
		delete(step, old.Newest().Fields[at[0]]) // earlier tables may have there what was a column later
	}
	for _, p := range old.Lifecycle.Predecessors {
		earlier, err := c.ByID(meta.TableID(p.ID))
		if err != nil { // it has expired
			continue
		}
		remains := earlier.Remaining(old).IDs()
		ids := map[int32]int32{}
		for id, inOld := range earlier.counterparts(old) {
			if now, stays := step[inOld]; stays && remains[id] {
				ids[id] = now
			}
		}
		all[earlier.ID] = earlier.movedFields(ids)
	}
	return all
}

func (t *Table) movedFields(counterparts map[int32]int32) MovedFields {
	moved := MovedFields{}
	for id := range t.Newest().IDs() {
		moved[id] = -1
	}
	maps.Copy(moved, counterparts)
	maps.DeleteFunc(moved, func(id, now int32) bool { return id == now })
	return moved
}
