package tableservice

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ActionListPlainViews takes [ListPlainViews] and returns [PlainViews].
const ActionListPlainViews = "list_plain_views"

// ListPlainViews asks for the views with some names, in any database. The names of their sources count as asked for too.
type ListPlainViews struct {
	// Names are without a database, and in lower case. Nil stands for all names.
	Names []string `json:"names"`
}

// PlainViews has views in the order of their names. They are shared, and must not be changed.
type PlainViews struct {
	Views []*tablecatalog.PlainView `json:"views"`
}

// ListPlainViews returns those that the caller may describe. It fails if this node may not know that one of them was replaced.
func (s *Catalog) ListPlainViews(ctx context.Context, body ListPlainViews) (PlainViews, error) {
	views, err := s.currentPlainViews(ctx, body.Names, s.access.catchUp(ctx))
	return PlainViews{Views: views}, err
}

func (s *Catalog) currentPlainViews(ctx context.Context, names []string, hasCaughtUp bool) ([]*tablecatalog.PlainView, error) {
	views := s.plainViewsWithSources(ctx, names)
	if hasCaughtUp || len(views) == 0 {
		return views, nil
	}
	if err := s.access.lease.Check(ctx); err != nil {
		return nil, err
	}
	return s.plainViewsWithSources(ctx, names), nil // the check may have waited for newer metadata
}

func (s *Catalog) plainViewsWithSources(ctx context.Context, names []string) []*tablecatalog.PlainView {
	for {
		views := s.plainViews(ctx, names)
		if names == nil {
			return views
		}
		more := withSourceNames(names, views)
		if len(more) == len(names) {
			return views
		}
		names = more
	}
}

// withSourceNames adds those that some names lack, without their databases and in lower case.
func withSourceNames(names []string, views []*tablecatalog.PlainView) []string {
	names = slices.Clip(names)
	for _, v := range views {
		for _, source := range v.Sources {
			if _, name := protocol.SplitName(strings.ToLower(source)); !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// plainViews takes [ListPlainViews.Names].
func (s *Catalog) plainViews(ctx context.Context, names []string) []*tablecatalog.PlainView {
	views := []*tablecatalog.PlainView{}
	for _, v := range s.catalog.PlainViews() {
		_, name := protocol.SplitName(v.Name)
		isWanted := names == nil || slices.Contains(names, strings.ToLower(name))
		if isWanted && s.access.May(ctx, auth.Describe, v.Name) {
			views = append(views, v)
		}
	}
	slices.SortFunc(views, func(a, b *tablecatalog.PlainView) int { return strings.Compare(a.Name, b.Name) })
	return views
}

// PlainView returns the view with a full name as this node knows it, or nil if the caller may describe none.
func (s *Catalog) PlainView(ctx context.Context, name string) *tablecatalog.PlainView {
	if !s.access.May(ctx, auth.Describe, name) {
		return nil
	}
	return s.catalog.PlainViews()[name]
}

// PlainViewNames is [tablecatalog.Catalog.PlainViewNames] among the views that the caller may describe.
func (s *Catalog) PlainViewNames(ctx context.Context, database string) []string {
	return s.describable(ctx, s.catalog.PlainViewNames(database))
}

// DropPlainView removes a view, unless a materialized view reads it.
func (s *DDL) DropPlainView(ctx context.Context, body protocol.Named) error {
	name := protocol.FullName(body.Name)
	if err := s.access.authorize(ctx, flightrpc.ActionDropTable, name); err != nil {
		return err
	}
	s.access.catchUp(ctx)
	v := s.catalog.PlainViews()[name]
	if v == nil {
		return fmt.Errorf("view %.300q %w", name, tablecatalog.ErrNotFound)
	}
	if err := s.checkUnused(ctx, name); err != nil {
		return err
	}
	s.access.audit(ctx, "drop view", name, "")
	var change tablecatalog.Change
	change.DropPlainView(v)
	return s.catalog.Commit(ctx, &change)
}

// dropRelation drops a table or a view of either kind.
func (s *DDL) dropRelation(ctx context.Context, name string) error {
	if s.catalog.PlainViews()[name] != nil {
		return s.DropPlainView(ctx, protocol.Named{Name: name})
	}
	return s.DropTable(ctx, protocol.Named{Name: name})
}

// warnOfPlainViews is for a name that is about to be dropped or renamed.
func (s *DDL) warnOfPlainViews(ctx context.Context, name string) {
	var messages []string
	for _, v := range s.listing.plainViews(ctx, nil) {
		if slices.Contains(v.Sources, name) {
			messages = append(messages, fmt.Sprintf("view %q reads %q, and fails while no table or view has that name", v.Name, name))
		}
	}
	warning.AddAll(ctx, messages)
}

// IsFed reports whether an ingestion, a capture or a view fills a table.
func (s *Feeds) IsFed(t *tablecatalog.Table) bool {
	return slices.ContainsFunc(s.chain(t)[0].feeds, func(f Feed) bool { return !f.HasNoJob })
}
