package view

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const maxPlainSources = 1000

// CreatePlain stores a plain view, which needs the right Create on its name, and Alter to replace one. A replacement is refused
// unless the materialized views that read it can be built anew, and returns once they are.
func (rl *Relations) CreatePlain(ctx context.Context, v tablecatalog.PlainView, mayReplace bool) error {
	if size := max(len(v.Query), len(v.Written)); size > maxRewrittenBytes {
		return invalid("the query has %d bytes, the limit is %d", size, maxRewrittenBytes)
	}
	if len(v.Sources) > maxPlainSources {
		return invalid("a view names at most %d tables and views", maxPlainSources)
	}
	if err := auth.AuthorizeCreate(ctx, v.Name); err != nil {
		return err
	}
	if err := rl.prepareName(ctx, v.Name); err != nil {
		return err
	}
	v.Hash = tablecatalog.HashQuery(v.Query)
	var readers []dependent
	err := jobs.Update(func() (edit jobs.Edit, err error) {
		old, err := rl.relation(v.Name)
		switch {
		case err != nil:
			return edit, err
		case old.table != nil:
			return edit, fmt.Errorf("table %q %w", v.Name, tablecatalog.ErrExists)
		case old.plain != nil && !mayReplace:
			return edit, fmt.Errorf("view %q %w", v.Name, tablecatalog.ErrExists)
		case old.plain != nil:
			if err := rl.o.Authorize(ctx, v.Name, auth.Alter); err != nil {
				return edit, err
			}
		}
		next, err := rl.deployedAgain(ctx, old.plain, &v)
		if err != nil {
			return edit, err
		}
		if readers, err = rl.affectedReaders(ctx, v.Name, old, relation{plain: next}); err != nil {
			return edit, err
		}
		for _, reader := range readers {
			if err := rl.checkFollows(ctx, reader, next); err != nil {
				return edit, err
			}
		}
		var change tablecatalog.Change
		err = change.PutPlainView(*next, old.plain)
		edit.Audit = func() { rl.o.Audit(ctx, "create plain view", v.Name, "") }
		edit.Store = func() error { return rl.o.Commit(ctx, &change) }
		return edit, err
	})
	if err != nil {
		return err
	}
	rl.waits.awaitReaders(ctx, readers)
	return nil
}

func (rl *Relations) prepareName(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	if err := rl.o.CatchUp(ctx); err != nil {
		return err
	}
	return rl.o.Catalog.PreparePlainView(ctx, name)
}

// affectedReaders returns the materialized views whose rows change if a name goes from one relation to another. They run with the
// rights of their creators, so a caller who changes their queries needs the rights that altering them would.
func (rl *Relations) affectedReaders(ctx context.Context, name string, old, next relation) ([]dependent, error) {
	var sources []string
	switch {
	case next.plain != nil && old.plain != nil && next.plain.Hash == old.plain.Hash && slices.Equal(next.plain.Sources, old.plain.Sources):
		return nil, nil
	case next.plain != nil:
		sources = rl.definitions.throughPlainViews(next.plain.Sources)
	case next.def != nil:
		sources = rl.definitions.namesReadBy(next.def)
	}
	downstream, err := rl.dependents.Readers(name)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(sources, func(source string) bool { return source == name || slices.Contains(downstream, source) }) {
		return nil, invalid("view %q cannot read itself, also not through other views", name)
	}
	readers, err := rl.definitions.materializedReaders(name)
	if err != nil || next.plain == nil {
		return readers, err
	}
	access := rl.o.Tables.Access
	readsSources := !slices.ContainsFunc(sources, func(source string) bool { return !access.May(ctx, auth.Read, source) })
	for _, reader := range readers {
		if !readsSources || !access.May(ctx, auth.Alter, reader.name) || !rl.definitions.mayReadSources(ctx, reader.def) {
			return nil, tableservice.Errorf(tableservice.Denied,
				"%s reads %q and would be rebuilt, which needs the right Alter on it, and Read on its old and new sources", rl.definitions.mention(ctx, reader.name), name)
		}
	}
	return readers, nil
}

// checkFollows fails unless a materialized view can be built anew with another query for a plain view.
func (rl *Relations) checkFollows(ctx context.Context, reader dependent, v *tablecatalog.PlainView) error {
	if reader.def.Planned.PlainViews[v.Name] == v.Hash { // a replacement is being undone
		return nil
	}
	reason := "it would lose what it made of rows that have expired"
	if !rl.observer.outlives(reader.def, reader.checkpoint) {
		trial := &definition{Query: reader.def.Query, Written: reader.def.Written, Dialect: reader.def.Dialect, PrimaryKey: reader.def.PrimaryKey, proposedView: v}
		_, err := rl.sql.plan(warning.Ignore(ctx), reader.name, trial)
		if err == nil || tableservice.KindOf(err) != tableservice.Invalid {
			return err
		}
		reason = tableservice.Message(err)
	}
	return tableservice.Errorf(tableservice.Precondition,
		"view %q was not replaced, because the materialized view %q reads it and could not be rebuilt; first change or drop that one. The reason: %.500s",
		v.Name, reader.name, reason)
}

// followReplacement builds the view anew for a [definitions.replacedSource].
func (w *worker) followReplacement(ctx context.Context, source string) (err error) {
	s := situation{def: w.def}
	if s.view.table, err = w.o.Catalog.ByID(w.def.table); err != nil {
		return err
	}
	if s.last, err = loadCheckpoint(w.o.Meta.View(), w.def.table); err != nil {
		return err
	}
	reason := fmt.Sprintf("its source %q was replaced", source)
	if s.view.table.Lifecycle.Phase == tablecatalog.Ordinary && w.observer.outlives(w.def, s.last) {
		return lossError(w.name(s), reason)
	}
	return w.rebuild(ctx, s, reason, w.def.NullKeys)
}
