package tablecatalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// recentPredecessors are always listed. Clients of release 0.11.0 follow a table only by finding their own in that list.
const recentPredecessors = 16

// maxFormerNamesBytes leaves half of a value of the metadata to a table's other options. Without a bound, a table that has dropped
// enough columns could never be rebuilt again.
const maxFormerNamesBytes = meta.MaxValueBytes / 2

// Ancestry is the stored part of a table's [routing.Lineage]. Its size does not grow with the number of statements.
type Ancestry struct {
	// Origin is the id of the lineage's first table, and Generation counts from 1 there. Both are 0 in that table, and below
	// [meta.LevelRelease0120].
	Origin     meta.TableID `json:"lineage,omitempty"`
	Generation int64        `json:"generation,omitempty"`
	// Predecessors are those that [Catalog.Succeed] keeps, the oldest first. A retired table has none.
	Predecessors []protocol.Predecessor `json:"predecessors,omitempty"`
}

// Identity lets the holder of a table recognise its successors.
func (t *Table) Identity() routing.Identity {
	return routing.Identity{ID: uint64(t.ID), Lineage: uint64(cmp.Or(t.Lifecycle.Origin, t.ID)), Generation: max(t.Lifecycle.Generation, 1)}
}

// Lineage tells which tables this one has replaced.
func (t *Table) Lineage() routing.Lineage {
	return routing.Lineage{Identity: t.Identity(), Predecessors: t.Lifecycle.Predecessors}
}

// FormerNames returns what has become of the names of the table's columns, also through its rebuilds, and then through a reshape,
// which may be zero. It takes time for each version of the schema.
func (t *Table) FormerNames(shape protocol.Reshape) formernames.Names {
	return formernames.History{Versions: t.Versions, Inherited: t.Lifecycle.FormerNames, Predecessors: t.Lifecycle.Predecessors}.After(shape)
}

// CheckNamesUnchanged fails with [meta.SchemaConflict] unless t is a version of the table earlier, with the same renames and drops.
func (t *Table) CheckNamesUnchanged(earlier *Table) error {
	if t.ID == earlier.ID && t.FormerNames(protocol.Reshape{}).Equal(earlier.FormerNames(protocol.Reshape{})) {
		return nil
	}
	return fmt.Errorf("table %q was altered at the same time: %w", t.Name, meta.SchemaConflict)
}

// InheritedNames returns the [Lifecycle.FormerNames] of the table that a rebuild makes of old.
func (c *Catalog) InheritedNames(old *Table, shape protocol.Reshape) formernames.Names {
	if c.log.View().Level() < meta.LevelRelease0120 {
		return nil
	}
	return old.FormerNames(shape).Within(maxFormerNamesBytes)
}

// Retirement returns the lifecycle that a table gets when another takes its name.
func (t *Table) Retirement() Lifecycle {
	return Lifecycle{Phase: Retired, Owner: t.Name, StagedMs: t.Lifecycle.StagedMs, Origin: t.Lifecycle.Origin, Generation: t.Lifecycle.Generation}
}

// Succeed returns the ancestry of the table that replaces old. step describes that replacement, apart from its ID and Generation.
//
// Beyond the recent predecessors, it forgets those that nobody can tell from a run of plain copies. It keeps:
//   - one whose columns were renamed, for the writers that still use the former names;
//   - one that still exists, and the one before that, whose source its copied batches have;
//   - the latest whose successor is no copy of it.
func (c *Catalog) Succeed(old *Table, step protocol.Predecessor) Ancestry {
	view := c.log.View()
	var next Ancestry
	step.ID = uint64(old.ID)
	if view.Level() >= meta.LevelRelease0120 {
		identity := old.Identity()
		step.Generation = identity.Generation
		next.Origin = meta.TableID(identity.Lineage)
		next.Generation = identity.Generation + 1
	}
	all := append(slices.Clone(old.Lifecycle.Predecessors), step)
	var laterExists, laterIsRefill bool
	for i, p := range slices.Backward(all) {
		_, exists := view.TableByID(meta.TableID(p.ID))
		isLatestRefill := p.Source == 0 && !laterIsRefill
		if i >= len(all)-recentPredecessors || len(p.Renamed) > 0 || exists || laterExists || isLatestRefill {
			next.Predecessors = append(next.Predecessors, p)
		}
		laterExists = exists
		laterIsRefill = laterIsRefill || isLatestRefill
	}
	slices.Reverse(next.Predecessors)
	return next
}
