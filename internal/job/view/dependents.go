package view

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Dependents passes what is done to a table on to the views that read it. It implements [tableservice.Views].
type Dependents struct {
	o           *Options
	definitions *definitions
	observer    *observer
	waits       *waits
	positions   *Positions
}

// CheckUnused implements [tableservice.Views].
func (dp *Dependents) CheckUnused(ctx context.Context, name string) error {
	views, err := dp.definitions.materializedReaders(name)
	if err != nil || len(views) == 0 {
		return err
	}
	kind := "table"
	if dp.o.Catalog.PlainViews()[name] != nil {
		kind = "view"
	}
	return tableservice.Errorf(tableservice.Precondition, "%s reads %s %q; delete that view first, or give it another query",
		dp.definitions.mention(ctx, views[0].name), kind, name)
}

// Readers implements [tableservice.Views].
func (dp *Dependents) Readers(name string) (names []string, _ error) {
	all, err := dp.definitions.viewsWith(func(*definition) bool { return true })
	readersOf := map[string][]string{}
	for _, v := range all {
		for _, source := range dp.definitions.namesReadBy(v.def) {
			readersOf[source] = append(readersOf[source], v.name)
		}
	}
	for _, v := range dp.o.Catalog.PlainViews() {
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
func (dp *Dependents) Query(id meta.TableID) string {
	d, err := loadDefinition(dp.o.Meta.View(), id)
	if err != nil { // 'view describe' reports an unreadable definition
		return ""
	}
	return d.text()
}

// purgingKey is the key of a context's value with the names of the tables whose purges wait for the present one. Through former
// sources, views can form a cycle.
type purgingKey struct{}

// Purge implements [tableservice.Views].
func (dp *Dependents) Purge(ctx context.Context, t *tablecatalog.Table) (result protocol.Purge, err error) {
	views, err := dp.definitions.viewsWith(func(d *definition) bool { return slices.Contains(d.allSources(), t.Name) })
	if err != nil {
		return result, err
	}
	purging, _ := ctx.Value(purgingKey{}).([]string)
	ctx = context.WithValue(ctx, purgingKey{}, append(slices.Clone(purging), t.Name))
	purged := map[string]bool{}
	for _, v := range views {
		if purged[v.name] || slices.Contains(purging, v.name) {
			continue
		}
		purged[v.name] = true
		if err := dp.purgeView(ctx, v.name, &result); err != nil {
			return result, err
		}
	}
	return result, nil
}

// purgeView adds to a result what is left in one view.
func (dp *Dependents) purgeView(ctx context.Context, name string, result *protocol.Purge) error {
	if err := dp.waits.await(ctx, name, 0); err != nil { // whose text may quote rows
		if ctx.Err() != nil {
			return err
		}
		result.Left = append(result.Left, fmt.Sprintf("view %q is paused or stopped, and may have deleted rows; resume, repair or delete it, and purge again", name))
		return nil
	}
	own, err := dp.o.Tables.Purges.PurgeTable(ctx, protocol.Named{Name: name})
	if err != nil {
		return fmt.Errorf("view %q: %w", name, err)
	}
	for _, sentence := range own.Left {
		result.Left = append(result.Left, fmt.Sprintf("view %q: %s", name, sentence))
	}
	for _, note := range own.Notes {
		if !slices.Contains(result.Notes, note) {
			result.Notes = append(result.Notes, note)
		}
	}
	t, d, err := dp.definitions.lookUp(name) // it may have been rebuilt to catch up
	if err != nil {
		return err
	}
	c, err := loadCheckpoint(dp.o.Meta.View(), t.ID)
	describeKept(result, name, d, c)
	return err
}

// NeedsReplaced implements [tableservice.Views].
func (dp *Dependents) NeedsReplaced(id meta.TableID) bool {
	return dp.o.Rebuilds.CopyOf(id) != nil && dp.positions.CarriesTotalsThrough(id)
}

// Repaired implements [tableservice.Views].
func (dp *Dependents) Repaired(ctx context.Context, t *tablecatalog.Table) error {
	views, err := dp.definitions.dependents(t)
	if err != nil {
		return err
	}
	if own, err := loadDefinition(dp.o.Meta.View(), t.ID); err == nil {
		views = append(views, dependent{name: t.Name, def: own})
	}
	for _, v := range views {
		v.def.Repairs++
		if err := dp.o.Commit(ctx, v.def.store()); err != nil {
			return fmt.Errorf("%s was not told of the repair, and needs 'tidemark view rebuild': %w", dp.definitions.mention(ctx, v.name), err)
		}
	}
	return nil
}

// BeforePartitionDrop makes the views of a log take the rows of a partition out once it is gone, which they do not if it expires. It
// fails if one of them cannot.
func (dp *Dependents) BeforePartitionDrop(ctx context.Context, t *tablecatalog.Table, partition meta.PartitionID) error {
	views, err := dp.definitions.dependents(t)
	views = slices.DeleteFunc(views, func(v dependent) bool { return !v.def.accumulates(t) })
	if err != nil || len(views) == 0 {
		return err
	}
	now, err := dp.observer.observe(auth.WithoutSession(ctx), t)
	if err != nil {
		return err
	}
	dropped := partitionID{Table: t.ID, Partition: partition}
	views = slices.DeleteFunc(views, func(v dependent) bool { return !now.hasRows(dropped) && !v.checkpoint.Sources[t.Name].hasRows(dropped) })
	for _, v := range views {
		if dp.observer.outlives(v.def, v.checkpoint) {
			return tableservice.Errorf(tableservice.Precondition, "%s cannot take out the rows of this partition without losing what it made of rows that have expired. "+
				"To accept that, first run 'tidemark view rebuild' with --allow-loss. To let the view keep these rows too, first trim the partition",
				dp.definitions.mention(ctx, v.name))
		}
	}
	for _, v := range views {
		isDone := func(p partitionID) bool { return !v.checkpoint.Sources[t.Name].hasRows(p) && !now.hasRows(p) }
		v.def.DroppedPartitions = append(slices.DeleteFunc(v.def.DroppedPartitions, isDone), dropped)
		if err := dp.o.Commit(ctx, v.def.store()); err != nil {
			return fmt.Errorf("telling %s of the drop: %w", dp.definitions.mention(ctx, v.name), err)
		}
	}
	return nil
}
