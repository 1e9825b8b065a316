package view

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Alter changes a view. Unless only the interval changes, the caller needs the rights of a creator. One who gives a query becomes the
// creator. A view that is already being built beside it is dropped, unless that would undo a change which the request does not name.
func (s *Service) Alter(ctx context.Context, body protocol.AlterView) (*protocol.View, error) {
	return s.alter(ctx, body, "", nil, s.Refills.replace)
}

// AlterAsWritten is [Service.Alter] for a query, with its [protocol.View.Written]. A view whose meaning stays the same is not built anew.
func (s *Service) AlterAsWritten(ctx context.Context, body protocol.AlterView, written string, dialect json.RawMessage) (*protocol.View, error) {
	return s.alter(ctx, body, written, dialect, s.Refills.replaceIfChanged)
}

type replaceFunc func(context.Context, replacement) error

func (s *Service) alter(ctx context.Context, body protocol.AlterView, written string, dialect json.RawMessage, replace replaceFunc) (*protocol.View, error) {
	if body.Query == "" && body.PrimaryKey == nil && body.Buckets == 0 && body.KeepExpired == nil && !body.Rebuild {
		return s.alterInterval(ctx, body)
	}
	var next *replacement
	var notes []string
	err := jobs.Update(func() (edit jobs.Edit, err error) {
		if next, err = s.planAlteration(ctx, body, written, dialect); err != nil {
			return edit, err
		}
		notes, err = s.Refills.changedColumnNotes(ctx, next.table, arrowcast.PlainSchema(next.schema))
		if body.DryRun {
			edit.Store = func() error { return nil }
			return edit, err
		}
		edit.Audit = func() { s.o.Audit(ctx, "alter view", next.table.Name, "") }
		edit.Store = func() error { return replace(ctx, *next) }
		return edit, err
	})
	if err != nil {
		return nil, err
	}
	warning.AddAll(ctx, notes)
	t := next.table
	result, err := s.describe(ctx, t, next.base.def, nil)
	if err != nil {
		return nil, err
	}
	result.Next = s.definitions.describe(next.def, t.Name, protocol.Options{Buckets: cmp.Or(next.buckets, t.Buckets), Lake: t.Options.Lake})
	return result, nil
}

// planAlteration takes what a request does not name from the view's current definition.
func (s *Service) planAlteration(ctx context.Context, body protocol.AlterView, written string, dialect json.RawMessage) (*replacement, error) {
	t, old, err := s.definitions.find(ctx, body.Name, auth.Alter, auth.Write, auth.Read)
	if err != nil {
		return nil, err
	}
	if err := s.checkUndoesNothing(t, old, body); err != nil {
		return nil, err
	}
	c, err := loadCheckpoint(s.o.Meta.View(), t.ID)
	if err != nil {
		return nil, err
	}
	outlives := s.observer.outlives(old, c)
	if written == old.text() && dialect != nil { // the plan translates it again if the stored query no longer fits
		body.Query = old.Query
	}
	isRepeated := body.Query == old.Query && !body.AllowLoss // as by a script that deploys every view again
	keepsQuery := (body.Query == "" || isRepeated) && body.PrimaryKey == nil && s.definitions.replacedSource(old) == ""
	dropsExpired := body.KeepExpired != nil && !*body.KeepExpired
	inherits := outlives && keepsQuery && !body.Rebuild && !dropsExpired
	if outlives && !inherits && !body.AllowLoss {
		return nil, refuseLoss(t.Name)
	}
	d := &definition{
		Query: cmp.Or(body.Query, old.Query), PrimaryKey: old.PrimaryKey, IntervalMs: cmp.Or(body.IntervalMs, old.IntervalMs),
		Creator: old.Creator, NullKeys: old.NullKeys && keepsQuery, FormerSources: old.allSources(),
		DropsExpired: !s.definitions.keepsExpired(old), ChoseExpiry: old.ChoseExpiry,
	}
	d.setExpiry(body.KeepExpired)
	d.setText(written, dialect)
	if d.Query == old.Query && written == "" {
		d.Written = old.Written
		d.Dialect = old.Dialect
	}
	if body.Query != "" {
		d.Creator = s.o.Identities.Identify(auth.FromContext(ctx))
	}
	if body.PrimaryKey != nil {
		d.PrimaryKey = body.PrimaryKey
	}
	if inherits {
		d.inheritFrom(old)
	}
	schema, err := s.sql.plan(ctx, t.Name, d)
	if err != nil {
		return nil, err
	}
	switch {
	case d.Planned.IsUnlikeFormer && old.Dialect == nil && written != "": // a deployment after the upgrade must go on working
		warning.AddAll(ctx, []string{fmt.Sprintf("view %q keeps the meaning that an earlier release gave its query, since a new one would "+
			"lack what it made of rows that have expired; to accept that, drop it and create it again", t.Name)})
		return s.planAlteration(ctx, body, "", nil)
	case d.Planned.IsUnlikeFormer:
		return nil, refuseLoss(t.Name)
	case inherits && !d.canInherit(old):
		return nil, invalid("view %q needs another plan first; see 'tidemark view describe %[1]s --wait'", t.Name)
	}
	if err := s.definitions.settleExpiry(t.Name, old, d, body, outlives); err != nil {
		return nil, err
	}
	buckets, err := bucketsFor(d, body.Buckets)
	if err != nil {
		return nil, err
	}
	return &replacement{table: t, base: editedView{table: t, def: old}, def: d, schema: schema, buckets: buckets}, nil
}

// checkUndoesNothing fails if the view is being built with a new setting that a request does not name, and so would set back.
func (s *Service) checkUndoesNothing(t *tablecatalog.Table, old *definition, body protocol.AlterView) error {
	refill, shape := s.o.Rebuilds.RunningRefill(t.ID)
	if refill == nil {
		return nil
	}
	var next definition
	if err := json.Unmarshal(refill.Settings, &next); err != nil {
		return err
	}
	var setting string
	switch {
	case body.Query == "" && next.text() != old.text():
		setting = "query"
	case body.Query == "" && !reflect.DeepEqual(next.Creator, old.Creator):
		setting = "creator"
	case body.PrimaryKey == nil && !slices.Equal(next.PrimaryKey, old.PrimaryKey):
		setting = "primary key"
	case body.KeepExpired == nil && s.definitions.keepsExpired(&next) && !s.definitions.keepsExpired(old):
		setting = "choice about expired rows"
	case body.IntervalMs == 0 && next.IntervalMs != old.IntervalMs:
		setting = "interval"
	case body.Buckets == 0 && len(next.Planned.Key) > 0 && cmp.Or(shape.Buckets, t.Buckets) != t.Buckets:
		setting = "number of buckets"
	default:
		return nil
	}
	return tableservice.Errorf(tableservice.Precondition,
		"view %q is being built with another %s, which this request would undo; wait for that, or end it with 'tidemark table rebuild %[1]s --cancel'",
		t.Name, setting)
}

func refuseLoss(name string) error {
	return tableservice.Errorf(tableservice.Precondition,
		"view %q has rows, or totals of rows, that its source no longer has, and a new one would lack them; "+
			"to accept that, give --allow-loss to 'tidemark view alter' or 'tidemark view rebuild'", name)
}

func (s *Service) alterInterval(ctx context.Context, body protocol.AlterView) (*protocol.View, error) {
	if body.IntervalMs == 0 {
		return nil, invalid("there is nothing to change")
	}
	if err := checkInterval(body.IntervalMs); err != nil {
		return nil, err
	}
	if !body.DryRun {
		return s.lifecycle.Alter(ctx, body.Name, func(v editedView) error {
			if v.next != nil {
				return beingBuiltError(v.table.Name)
			}
			v.def.IntervalMs = body.IntervalMs
			return nil
		})
	}
	t, d, err := s.definitions.find(ctx, body.Name, auth.Alter)
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, t, d, nil)
}
