package tableservice

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Views are the jobs that keep tables equal to queries over other tables.
type Views interface {
	// CheckUnused fails if a view reads the table.
	CheckUnused(context.Context, *tablecatalog.Table) error
	// Query returns that of the view with an id, or "" if the table is no view.
	Query(meta.TableID) string
	// Purge brings the views that read a table up to date, and purges them. It returns a sentence for each that may keep deleted rows.
	Purge(context.Context, *tablecatalog.Table) (left []string, err error)
	// Repaired says that the rows of a table may have changed without a trace in its changelog.
	Repaired(context.Context, *tablecatalog.Table) error
}

// ConnectViews gives the service the views. Call it before the service takes calls.
func (s *Service) ConnectViews(views Views) { s.views = views }

// ViewQuery returns the query of a table that the caller has described, or "" if that is no view.
func (s *Service) ViewQuery(t *protocol.Table) string {
	if s.views == nil {
		return ""
	}
	return s.views.Query(meta.TableID(t.ID))
}

func (s *Service) checkUnused(ctx context.Context, t *tablecatalog.Table) error {
	if s.views == nil {
		return nil
	}
	return s.views.CheckUnused(ctx, t)
}

// checkNoView refuses a change of the rows or columns of a view.
func (s *Service) checkNoView(t *tablecatalog.Table) error {
	if s.o.Catalog.IsView(t.ID) {
		return Errorf(Precondition, "table %q is a view, so its query decides its rows and columns; change its sources, or use 'tidemark view alter'", t.Name)
	}
	return nil
}
