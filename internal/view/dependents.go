package view

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/rebuild"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// dependent is a view that reads a table.
type dependent struct {
	// name is the one that users know, also of a view that is being built beside another.
	name       string
	def        *definition
	checkpoint checkpoint
}

func (s *Service) dependents(t *tablecatalog.Table) ([]dependent, error) {
	return s.viewsWith(func(d *definition) bool { return slices.Contains(d.Planned.Sources, t.Name) })
}

func (s *Service) viewsWith(matches func(*definition) bool) (found []dependent, err error) {
	state := s.o.Meta.View()
	for _, id := range slices.Sorted(maps.Keys(definedIDs(state))) {
		if hasEnded(state, id) {
			continue
		}
		d, err := loadDefinition(state, id)
		if err != nil {
			return nil, err
		}
		if !matches(d) {
			continue
		}
		c, err := loadCheckpoint(state, id)
		if err != nil {
			return nil, err
		}
		stored, _ := state.TableByID(id)
		found = append(found, dependent{name: s.o.Catalog.RightsNames(stored.Name)[0], def: d, checkpoint: c})
	}
	return found, nil
}

// mention names a view only to those who may describe it.
func (s *Service) mention(ctx context.Context, name string) string {
	if !s.o.Tables.Access.May(ctx, auth.Describe, name) {
		return "a view that you may not describe"
	}
	return fmt.Sprintf("view %q", name)
}

// CheckUnused implements [tableservice.Views].
func (s *Service) CheckUnused(ctx context.Context, name string) error {
	views, err := s.materializedReaders(name)
	if err != nil || len(views) == 0 {
		return err
	}
	kind := "table"
	if s.o.Catalog.PlainViews()[name] != nil {
		kind = "view"
	}
	return tableservice.Errorf(tableservice.Precondition, "%s reads %s %q; delete that view first, or give it another query", s.mention(ctx, views[0].name), kind, name)
}

// Readers implements [tableservice.Views].
func (s *Service) Readers(name string) (names []string, _ error) {
	all, err := s.viewsWith(func(*definition) bool { return true })
	readersOf := map[string][]string{}
	for _, v := range all {
		for _, source := range s.namesReadBy(v.def) {
			readersOf[source] = append(readersOf[source], v.name)
		}
	}
	for _, v := range s.o.Catalog.PlainViews() {
		for _, source := range v.Sources {
			readersOf[source] = append(readersOf[source], v.Name)
		}
	}
	seen := map[string]bool{name: true}
	var visit func(source string)
	visit = func(source string) {
		for _, reader := range readersOf[source] {
			if !seen[reader] {
				seen[reader] = true
				visit(reader)
				names = append(names, reader)
			}
		}
	}
	visit(name)
	return names, err
}

// Query implements [tableservice.Views].
func (s *Service) Query(id meta.TableID) string {
	d, err := loadDefinition(s.o.Meta.View(), id)
	if err != nil { // 'view describe' reports an unreadable definition
		return ""
	}
	return cmp.Or(d.Written, d.Query)
}

// lostSources returns a view's former sources and some others, with the sources of the views among them, but none that it still
// reads. A purge of any of them then reaches the view, even after the views in between have been dropped or replaced.
func (s *Service) lostSources(d *definition, others []string) (reached []string) {
	for pending := slices.Concat(d.FormerSources, others); len(pending) > 0; pending = pending[1:] {
		name := pending[0]
		if slices.Contains(reached, name) || slices.Contains(d.Planned.Sources, name) {
			continue
		}
		reached = append(reached, name)
		if _, source, err := s.lookUp(name); err == nil {
			pending = append(pending, source.allSources()...)
		}
	}
	return reached
}

// purgingKey is that of a context's value with the names of the tables whose purges wait for the present one. Through former
// sources, views can form a cycle.
type purgingKey struct{}

// Purge implements [tableservice.Views].
func (s *Service) Purge(ctx context.Context, t *tablecatalog.Table) (left []string, err error) {
	views, err := s.viewsWith(func(d *definition) bool { return slices.Contains(d.allSources(), t.Name) })
	if err != nil {
		return nil, err
	}
	purging, _ := ctx.Value(purgingKey{}).([]string)
	ctx = context.WithValue(ctx, purgingKey{}, append(slices.Clone(purging), t.Name))
	purged := map[string]bool{}
	for _, v := range views {
		if purged[v.name] || slices.Contains(purging, v.name) {
			continue
		}
		purged[v.name] = true
		if err := s.await(ctx, v.name, 0); err != nil { // whose text may quote rows
			if ctx.Err() != nil {
				return nil, err
			}
			left = append(left, fmt.Sprintf("view %q is paused or stopped, and may have deleted rows; resume, mend or delete it, and purge again", v.name))
			continue
		}
		result, err := s.o.Tables.Purges.PurgeTable(ctx, protocol.Named{Name: v.name})
		if err != nil {
			return nil, fmt.Errorf("view %q: %w", v.name, err)
		}
		for _, sentence := range result.Left {
			left = append(left, fmt.Sprintf("view %q: %s", v.name, sentence))
		}
		if c, err := loadCheckpoint(s.o.Meta.View(), v.def.table); err != nil || c.Outlives {
			left = append(left, fmt.Sprintf("view %q keeps what it made of trimmed rows; run 'tidemark view rebuild %[1]s --allow-loss', and purge again", v.name))
		}
	}
	return left, nil
}

// Repaired implements [tableservice.Views].
func (s *Service) Repaired(ctx context.Context, t *tablecatalog.Table) error {
	views, err := s.dependents(t)
	if err != nil {
		return err
	}
	if own, err := loadDefinition(s.o.Meta.View(), t.ID); err == nil {
		views = append(views, dependent{name: t.Name, def: own})
	}
	for _, v := range views {
		v.def.Repairs++
		if err := s.o.Commit(ctx, v.def.store()); err != nil {
			return fmt.Errorf("%s was not told of the repair, and needs 'tidemark view rebuild': %w", s.mention(ctx, v.name), err)
		}
	}
	return nil
}

// BeforePartitionDrop makes the views of a log take the rows of a partition out once it is gone, which they do not if it expires. It
// fails if one of them cannot.
func (s *Service) BeforePartitionDrop(ctx context.Context, t *tablecatalog.Table, partition meta.PartitionID) error {
	views, err := s.dependents(t)
	views = slices.DeleteFunc(views, func(v dependent) bool { return !v.def.accumulates(t) })
	if err != nil || len(views) == 0 {
		return err
	}
	now, err := s.observe(auth.WithoutSession(ctx), t)
	if err != nil {
		return err
	}
	dropped := partitionID{Table: t.ID, Partition: partition}
	views = slices.DeleteFunc(views, func(v dependent) bool { return !now.hasRows(dropped) && !v.checkpoint.Sources[t.Name].hasRows(dropped) })
	for _, v := range views {
		if s.outlives(v.def, v.checkpoint) {
			return tableservice.Errorf(tableservice.Precondition, "%s cannot take out the rows of this partition without losing what it made of rows that have expired. "+
				"To accept that, first run 'tidemark view rebuild' with --allow-loss. To let the view keep these rows too, first trim the partition",
				s.mention(ctx, v.name))
		}
	}
	for _, v := range views {
		isDone := func(p partitionID) bool { return !v.checkpoint.Sources[t.Name].hasRows(p) && !now.hasRows(p) }
		v.def.DroppedPartitions = append(slices.DeleteFunc(v.def.DroppedPartitions, isDone), dropped)
		if err := s.o.Commit(ctx, v.def.store()); err != nil {
			return fmt.Errorf("telling %s of the drop: %w", s.mention(ctx, v.name), err)
		}
	}
	return nil
}

// CheckPlan implements [rebuild.Filler].
func (s *Service) CheckPlan(ctx context.Context, plan rebuild.Plan) (notes []string, err error) {
	notes, err = s.changedColumnNotes(ctx, plan.Table, plan.Schema)
	if err != nil || plan.IsInPlace {
		return notes, err
	}
	isOwn := plan.Refill != nil && plan.Refill.By == rebuild.View
	if s.o.Catalog.IsView(plan.Table.ID) && !isOwn {
		return nil, invalid("table %q is a view, so its query decides its rows and columns; use 'tidemark view alter'", plan.Table.Name)
	}
	views, err := s.dependents(plan.Table)
	for _, v := range views {
		columns := v.def.Planned.Columns[plan.Table.Name]
		effect := "is then computed again from all rows"
		if s.outlives(v.def, v.checkpoint) {
			if err := s.saveOutlives(ctx, v); err != nil {
				return nil, err
			}
			effect = "then stops, since computing it again would lose what it made of rows that have expired"
			if plan.MakesCopy() && keepsColumns(plan.Shape, columns) {
				effect = "keeps what it has made of the rows so far, and goes on with the new ones"
			}
		}
		notes = append(notes, fmt.Sprintf("The table is read by %s, which %s.", s.mention(ctx, v.name), effect))
	}
	return notes, err
}

// changedColumnNotes has a sentence for each view that may stop if a table gets another schema.
func (s *Service) changedColumnNotes(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema) (notes []string, err error) {
	const format = "A column that %s reads is dropped, renamed or given another type, so the view stops unless its query still works."
	views, err := s.dependents(t)
	for _, v := range views {
		if changesColumns(t.Newest().Schema, schema, v.def.Planned.Columns[t.Name]) {
			notes = append(notes, fmt.Sprintf(format, s.mention(ctx, v.name)))
		}
	}
	return notes, err
}

// changesColumns reports whether a later schema lacks one of some columns, or gives it another type.
func changesColumns(before, after *arrow.Schema, columns []string) bool {
	return slices.ContainsFunc(before.Fields(), func(old arrow.Field) bool {
		at := after.FieldIndices(old.Name)
		return slices.Contains(columns, old.Name) && (len(at) == 0 || !arrow.TypeEqual(old.Type, after.Field(at[0]).Type))
	})
}

// saveOutlives is for a view that may have no round before its source is replaced, and could then no longer tell.
func (s *Service) saveOutlives(ctx context.Context, v dependent) error {
	c := v.checkpoint
	if c.Outlives {
		return nil
	}
	c.Outlives = true
	err := saveRecord(ctx, s.o.Meta, checkpointKey(v.def.table), c.stored, c)
	if errors.Is(err, errOtherOwner) { // the view is running, and notes the loss itself
		return nil
	}
	return err
}
