package sqlwrite

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// CreatePlainView is the command of a [Request] whose schema has the columns of the view.
const CreatePlainView = "CREATE VIEW"

// plainViewCreation has no rows, and acts at its end like a [viewCommand].
type plainViewCreation struct {
	relations Relations
	ctx       context.Context
	request   Request
	schema    *arrow.Schema
}

func (*plainViewCreation) Add(arrow.RecordBatch) error { return nil }

func (c *plainViewCreation) Finish(cause error) (int64, error) {
	if cause != nil {
		return 0, cause
	}
	r := c.request
	view := tablecatalog.PlainView{
		Name: r.Table, Query: r.Query, Written: r.Written, Sources: r.Sources, Schema: protocol.Schema{Schema: c.schema}, Columns: r.ViewColumns,
	}
	err := c.relations.CreatePlain(c.ctx, view, r.Replace)
	if r.IfNotExists && isTaken(err) {
		return 0, nil
	}
	return 0, err
}

// plainViewDrop is DROP VIEW.
type plainViewDrop tableDrop

// run checks all names and rights before it drops the first view.
func (d plainViewDrop) run(ctx context.Context, s *Service, session Session) error {
	var views []string
	for _, view := range d.tables {
		full, err := s.resolve(ctx, session, view)
		if err != nil {
			return err
		}
		if err := s.authorize(ctx, full, auth.Delete); err != nil {
			return err
		}
		if s.o.Tables.Catalog.PlainView(ctx, full) != nil {
			views = append(views, full)
			continue
		}
		_, err = s.table(ctx, full)
		switch {
		case err == nil:
			return invalidAs("42809", "%q is no plain view; use DROP TABLE or DROP MATERIALIZED VIEW", full)
		case !d.ifExists || !isMissing(err):
			return err
		}
		session.skip("view %.100q does not exist", view.table().text)
	}
	if d.cascade {
		return dropEach(ctx, views, s.o.Tables.DDL.DropWithViews)
	}
	return dropEach(ctx, views, s.o.Tables.DDL.DropPlainView)
}
