package view

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Relations creates plain views, and gives the name of a table or view to another.
type Relations struct {
	o           *Options
	definitions *definitions
	observer    *observer
	sql         *sqlWorkers
	waits       *waits
	dependents  *Dependents
}

// relation is what a name stands for: a plain view, a table, a table with the definition of a materialized view, or nothing.
type relation struct {
	plain *tablecatalog.PlainView
	table *tablecatalog.Table
	def   *definition
}

func (rl *Relations) relation(name string) (r relation, err error) {
	r.table, err = rl.o.Catalog.Table(name)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		return relation{plain: rl.o.Catalog.PlainViews()[name]}, nil
	}
	if err == nil && rl.o.Catalog.IsView(r.table.ID) {
		r.def, err = loadDefinition(rl.o.Meta.View(), r.table.ID)
	}
	return r, err
}

// ReplaceRelation drops the table or view with a full name, if there is one, and gives that name to another, in one step. It needs the
// rights of a drop and a rename. It returns once the materialized views that read the name have caught up, and warns of those that cannot.
// keep names the [keptSettings] that stay with the name.
func (rl *Relations) ReplaceRelation(ctx context.Context, name, with string, keep []string) error {
	if err := auth.AuthorizeCreate(ctx, name); err != nil {
		return err
	}
	if err := rl.o.Authorize(ctx, name, auth.Write, auth.Delete); err != nil {
		return err
	}
	if err := rl.o.Authorize(ctx, with, auth.Read, auth.Delete); err != nil {
		return err
	}
	if name == with {
		return invalid("%q cannot replace itself", name)
	}
	if err := rl.prepareName(ctx, name); err != nil {
		return err
	}
	if err := rl.keepSettings(ctx, name, with, keep); err != nil {
		return err
	}
	var readers []dependent
	err := jobs.Update(func() (edit jobs.Edit, err error) {
		old, err := rl.replaceable(name)
		if err != nil {
			return edit, err
		}
		next, err := rl.replacement(ctx, with)
		if err != nil {
			return edit, err
		}
		if next.plain, err = rl.deployedAgain(ctx, old.plain, next.plain); err != nil {
			return edit, err
		}
		if err := rl.definitions.inheritExpiry(name, old.def, next.def); err != nil {
			return edit, err
		}
		if readers, err = rl.affectedReaders(ctx, name, old, next); err != nil {
			return edit, err
		}
		if len(readers) > 0 && old.table != nil && next.table != nil && next.table.ID < old.table.ID { // rounds take the higher id for the later state
			return edit, invalid("a materialized view reads %q, so only a table that was created later can replace it; copy %q first", name, with)
		}
		edit.Audit = func() { rl.o.Audit(ctx, "replace table", name, "with "+with) }
		edit.Store = func() error { return rl.commitReplacement(ctx, name, old, next, readers) }
		return edit, nil
	})
	if err != nil {
		return err
	}
	rl.waits.awaitReaders(ctx, readers)
	return nil
}

// replaceable refuses a table that a job other than its own view depends on.
func (rl *Relations) replaceable(name string) (relation, error) {
	r, err := rl.relation(name)
	switch {
	case err != nil || r.table == nil:
		return r, err
	case r.table.Lifecycle.Owner != "":
		return r, invalid("table %q belongs to a rebuild of %q", name, r.table.Lifecycle.Owner)
	case r.def == nil && r.table.Lifecycle.Phase.IsRebuilding():
		return r, rebuildingError(name)
	case r.def == nil && rl.o.Tables.Feeds.IsFed(r.table):
		return r, invalid("an ingestion or a capture fills table %q, so it must keep its name", name)
	}
	return r, nil
}

func (rl *Relations) replacement(ctx context.Context, name string) (relation, error) {
	r, err := rl.replaceable(name)
	switch {
	case err != nil:
		return r, err
	case r.table == nil && r.plain == nil:
		return r, fmt.Errorf("table or view %.300q %w", name, tablecatalog.ErrNotFound)
	case r.table != nil && r.table.Lifecycle.Phase.IsRebuilding():
		return r, rebuildingError(name)
	}
	return r, rl.dependents.CheckUnused(ctx, name)
}

func rebuildingError(name string) error {
	return tableservice.Errorf(tableservice.Precondition, "table %q is being rebuilt; wait for that, or cancel it", name)
}

func (rl *Relations) commitReplacement(ctx context.Context, name string, old, next relation, readers []dependent) error {
	if old.table != nil && old.table.Lifecycle.Phase.IsRebuilding() {
		if err := rl.o.Rebuilds.Abandon(ctx, old.table.ID, "the view was replaced"); err != nil {
			return err
		}
		return tablejob.Conflict("the view was being rebuilt")
	}
	change, ancestry := rl.freeName(old, next)
	switch {
	case old.def == nil:
	case next.def != nil: // which owns the retired table, and passes a purge on to the readers
		rl.addFormerSources(change, next.def, old.def)
	default:
		for _, reader := range readers {
			rl.addFormerSources(change, reader.def, old.def)
		}
	}
	if next.plain != nil {
		renamed := *next.plain
		renamed.Name = name
		change.DropPlainView(next.plain)
		if err := change.PutPlainView(renamed, old.plain); err != nil {
			return err
		}
		return rl.o.Commit(ctx, change)
	}
	if err := rl.o.Tables.Buckets.EnsureInDataStore(ctx, next.table.ID); err != nil {
		return err
	}
	rl.o.Catalog.TakeName(change, next.table, name, ancestry)
	return rl.o.Commit(ctx, change)
}

// addFormerSources adds to a change that a purge of a replaced view's sources reaches another view.
func (rl *Relations) addFormerSources(change *tablecatalog.Change, d, replaced *definition) {
	d.FormerSources = rl.definitions.lostSources(d, replaced.allSources())
	stored := d.store().Command
	change.Command.ExpectKeys = append(change.Command.ExpectKeys, stored.ExpectKeys...)
	change.Command.Put = append(change.Command.Put, stored.Put...)
}

// freeName keeps an old table for the queries that are reading it, provided that a purge can find it through its successor.
func (rl *Relations) freeName(old, next relation) (*tablecatalog.Change, tablecatalog.Ancestry) {
	change := &tablecatalog.Change{}
	switch {
	case old.plain != nil:
		change.DropPlainView(old.plain)
	case old.table == nil:
	case next.def != nil, next.table != nil && old.def == nil:
		return rl.o.Rebuilds.Retire(old.table, keepOld)
	default:
		change.Expect(old.table)
		for _, dropped := range append(rl.o.Catalog.ExpectOwned(change, old.table), old.table) {
			change.Drop(dropped)
		}
	}
	return change, tablecatalog.Ancestry{}
}
