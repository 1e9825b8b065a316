package sqlwrite

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Views manages the views, and checks the caller's rights itself.
type Views interface {
	CreateAsWritten(ctx context.Context, spec protocol.ViewSpec, written string, dialect json.RawMessage) (*protocol.View, error)
	AlterAsWritten(ctx context.Context, body protocol.AlterView, written string, dialect json.RawMessage) (*protocol.View, error)
	Await(context.Context, protocol.Named) (*protocol.View, error)
	Delete(context.Context, protocol.Named) (struct{}, error)
	DeleteWithReaders(context.Context, protocol.Named) (struct{}, error)
}

// Relations creates plain views and replaces tables and views. It checks the caller's rights itself.
type Relations interface {
	CreatePlain(ctx context.Context, view tablecatalog.PlainView, mayReplace bool) error
	ReplaceRelation(ctx context.Context, name, with string, keep []string) error
}

// viewCommand has no rows. It acts at its end, when its worker is free to plan the view and to run its rounds.
type viewCommand struct {
	service *Service
	ctx     context.Context
	request Request
}

func (*viewCommand) Add(arrow.RecordBatch) error { return nil }

func (c *viewCommand) Finish(cause error) (int64, error) {
	if cause != nil {
		return 0, cause
	}
	views := c.service.o.Views
	named := protocol.Named{Name: c.request.Table}
	switch c.request.Command {
	case RefreshView:
		return 0, c.await(named)
	case DropView:
		drop := views.Delete
		if c.request.Cascade {
			drop = views.DeleteWithReaders
		}
		_, err := drop(c.ctx, named)
		if c.request.IfExists && tableservice.KindOf(err) == tableservice.NotFound {
			return 0, nil
		}
		return 0, err
	}
	return c.create(named)
}

// await warns as a read does, since a view that has caught up with its sources is out of date if they are.
func (c *viewCommand) await(named protocol.Named) error {
	view, err := c.service.o.Views.Await(c.ctx, named)
	if err != nil {
		return err
	}
	hasText := view.Query == c.request.Query || cmp.Or(view.Written, view.Query) == c.request.Written // which may have another translation
	if c.request.Replace && !hasText {
		return tableservice.Errorf(tableservice.Aborted, "the replacement of view %q was cancelled, or another one came between; run it again", named.Name)
	}
	return c.service.o.Tables.Feeds.CheckRead(tableservice.WithStaleReads(c.ctx), named.Name, nil, "")
}

// create returns once the view is filled, so that the next statement finds its rows.
func (c *viewCommand) create(named protocol.Named) (int64, error) {
	o := c.service.o
	spec := protocol.ViewSpec{Name: named.Name, Query: c.request.Query, KeepExpired: c.request.KeepExpired}
	_, err := o.Views.CreateAsWritten(c.ctx, spec, c.request.Written, c.request.Dialect)
	exists := tableservice.KindOf(err) == tableservice.Exists
	if exists && c.request.IfNotExists {
		return 0, nil
	}
	outcome := "The view was created"
	if exists && c.request.Replace {
		outcome = "The former view stays until the new one is filled"
		body := protocol.AlterView{Named: named, Query: spec.Query, KeepExpired: spec.KeepExpired}
		_, err = o.Views.AlterAsWritten(c.ctx, body, c.request.Written, c.request.Dialect)
	}
	if err != nil {
		return 0, err
	}
	if err := c.await(named); err != nil {
		return 0, failure(err, fmt.Sprintf("%s; see 'tidemark view describe %s'", outcome, named.Name), true)
	}
	counted, err := o.Tables.Plans.Count(auth.WithoutSession(c.ctx), named.Name, flightrpc.Selection{})
	return counted.Rows, err
}
