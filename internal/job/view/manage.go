package view

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	maxQueryBytes = 32 << 10
	// maxRewrittenBytes is for a query that has grown when it was given PostgreSQL's meaning.
	maxRewrittenBytes = 96 << 10
	maxInterval       = 365 * 24 * time.Hour
	// maxDepth bounds a chain of views. It also ends a cycle that two concurrent alterations have made.
	maxDepth = 32
)

func checkInterval(ms int64) error {
	if ms < 0 || ms > maxInterval.Milliseconds() {
		return invalid("the interval of a view is positive, and at most a year")
	}
	return nil
}

// bucketsFor returns the number of buckets of a view's table, where 0 is the default.
func bucketsFor(d *definition, wanted int32) (int32, error) {
	switch {
	case len(d.Planned.Key) > 0:
		return wanted, nil
	case wanted > 1:
		return 0, invalid("a view with the plan append is a log with one bucket")
	}
	return 1, nil
}

// prepare checks a new view, and returns its definition and its table.
func (s *Service) prepare(ctx context.Context, spec protocol.ViewSpec, written string, dialect json.RawMessage) (*definition, protocol.CreateTable, error) {
	name := protocol.FullName(spec.Name)
	table := protocol.CreateTable{Name: name}
	if err := auth.AuthorizeCreate(ctx, name); err != nil {
		return nil, table, err
	}
	if err := s.o.Authorize(ctx, name, auth.Write, auth.Read); err != nil { // rounds read what they have written
		return nil, table, err
	}
	if err := tablecatalog.CheckName(name); err != nil {
		return nil, table, err
	}
	if err := s.o.CatchUp(ctx); err != nil {
		return nil, table, err
	}
	if _, exists := s.o.Meta.View().Table(name); exists {
		return nil, table, fmt.Errorf("table %q %w", name, tablecatalog.ErrExists)
	}
	d := &definition{Query: spec.Query, PrimaryKey: spec.PrimaryKey, IntervalMs: spec.IntervalMs, Creator: s.o.Identities.Identify(auth.FromContext(ctx))}
	d.setText(written, dialect)
	d.DropsExpired = true
	d.setExpiry(spec.KeepExpired)
	schema, err := s.sql.plan(ctx, name, d)
	if err != nil {
		return nil, table, err
	}
	if err := s.definitions.checkKeeps(d, spec.KeepExpired); err != nil {
		return nil, table, err
	}
	table.Schema.Schema = schema
	table.Options = protocol.Options{PrimaryKey: d.Planned.Key, BucketKey: d.Planned.BucketKey, Lake: spec.Lake}
	if table.Options.Buckets, err = bucketsFor(d, spec.Buckets); err != nil {
		return nil, table, err
	}
	_, table.Options, err = s.o.Catalog.CheckCreate(name, schema, table.Options)
	return d, table, err
}

// Check makes the checks of [Service.Create], and returns the plan.
func (s *Service) Check(ctx context.Context, spec protocol.ViewSpec) (*protocol.View, error) {
	d, table, err := s.prepare(ctx, spec, "", nil)
	if err != nil {
		return nil, err
	}
	return s.definitions.describe(d, table.Name, table.Options), nil
}

// Create creates a view. It needs the rights to create, write and read its table, and to read its sources. Rounds have the rights that
// the caller has at their time.
func (s *Service) Create(ctx context.Context, spec protocol.ViewSpec) (*protocol.View, error) {
	return s.CreateAsWritten(ctx, spec, "", nil)
}

// CreateAsWritten is [Service.Create] with a [protocol.View.Written], and the settings that a SQL worker has translated it with.
func (s *Service) CreateAsWritten(ctx context.Context, spec protocol.ViewSpec, written string, dialect json.RawMessage) (*protocol.View, error) {
	d, table, err := s.prepare(ctx, spec, written, dialect)
	if err != nil {
		return nil, err
	}
	// An unfinished table must not be left because the caller has gone.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tableservice.CallTimeout)
	defer cancel()
	if err := s.o.Prepare(ctx); err != nil {
		return nil, err
	}
	s.o.Audit(ctx, "create view", table.Name, "")
	// The key of the definition has the table's id, so the table comes first. It gets its name together with the definition.
	t, err := s.o.Catalog.CreateUnfinished(ctx, s.o.UnfinishedName(table.Name), table.Name, table.Schema.Schema, table.Options)
	if err != nil {
		return nil, err
	}
	d.table = t.ID
	finished := d.store()
	finished.Set(t, table.Name, tablecatalog.Lifecycle{})
	if err := s.o.Commit(ctx, finished); err != nil {
		var drop tablecatalog.Change
		drop.Expect(t) // which fails if the view was created after all
		drop.Drop(t)
		if dropErr := s.o.Commit(context.WithoutCancel(ctx), &drop); dropErr != nil {
			return nil, fmt.Errorf("view %q may have been created; see 'tidemark view list': %w", table.Name, err)
		}
		return nil, err
	}
	created := s.definitions.describe(d, table.Name, t.Options)
	created.State = protocol.ViewFilling
	created.Node = s.Host.owner(s.o.Meta.View(), t.ID)
	return created, nil
}

// editedView is a definition that is changed in place, and its table as of the same time.
type editedView struct {
	table *tablecatalog.Table
	def   *definition
	// next is the definition of the view which is being built beside it, or nil. It is paused and resumed too.
	next *definition
}

// SetPaused implements [jobs.Definition].
func (v editedView) SetPaused(isPaused bool) (mustStore bool) {
	v.def.Paused = isPaused
	if v.next != nil {
		v.next.Paused = isPaused
	}
	return true
}

// change stores the definition, unless a rebuild has begun meanwhile, which would lack the edit.
func (v editedView) change() *tablecatalog.Change {
	change := v.def.store()
	change.Expect(v.table)
	if v.next != nil {
		next := v.next.store().Command
		change.Command.ExpectKeys = append(change.Command.ExpectKeys, next.ExpectKeys...)
		change.Command.Put = append(change.Command.Put, next.Put...)
	}
	return change
}

func (s *Service) newLifecycle() *jobs.Lifecycle[editedView, *protocol.View] {
	return &jobs.Lifecycle[editedView, *protocol.View]{
		Kind: "view", Find: s.findToChange, Store: s.store,
		Audit: func(ctx context.Context, action string, v editedView) { s.o.Audit(ctx, action, v.table.Name, "") },
		Describe: func(ctx context.Context, v editedView) (*protocol.View, error) {
			return s.describe(ctx, v.table, v.def, nil)
		},
	}
}

func (s *Service) findToChange(ctx context.Context, name string) (editedView, error) {
	t, d, err := s.definitions.find(ctx, name, auth.Alter)
	v := editedView{table: t, def: d}
	if err != nil || !t.Lifecycle.Phase.IsRebuilding() {
		return v, err
	}
	_, v.next = s.definitions.successor(t)
	if v.next == nil {
		return v, beingBuiltError(t.Name)
	}
	return v, nil
}

func beingBuiltError(name string) error {
	return tableservice.Errorf(tableservice.Precondition,
		"view %q is being rebuilt; wait for that, or end it with 'tidemark table rebuild %[1]s --cancel'", name)
}

func (s *Service) store(ctx context.Context, v editedView) error { return s.o.Commit(ctx, v.change()) }

// Pause stops a view's rounds. One that has begun to write may still finish.
func (s *Service) Pause(ctx context.Context, body protocol.Named) (*protocol.View, error) {
	return s.lifecycle.Pause(ctx, body.Name)
}

// Resume continues a paused view, and makes a stopped one try again.
func (s *Service) Resume(ctx context.Context, body protocol.ResumeView) (*protocol.View, error) {
	return s.lifecycle.Resume(ctx, body.Name, func(v editedView) error {
		if body.SkipLost {
			v.def.Skips++
		}
		return nil
	})
}

// Delete drops the table of a view, whose worker then removes the rest.
func (s *Service) Delete(ctx context.Context, body protocol.Named) (struct{}, error) {
	if _, _, err := s.definitions.find(ctx, body.Name, auth.Delete); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.o.Tables.DDL.DropTable(ctx, body)
}

// DeleteWithReaders is [Service.Delete] for the view and all views that read it.
func (s *Service) DeleteWithReaders(ctx context.Context, body protocol.Named) (struct{}, error) {
	if _, _, err := s.definitions.find(ctx, body.Name, auth.Delete); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.o.Tables.DDL.DropWithViews(ctx, body)
}

// Await returns once a view has everything that was written to its sources before the call, and a view that is being built beside it
// has replaced it. It fails if the view is paused or stopped before that.
func (s *Service) Await(ctx context.Context, body protocol.Named) (*protocol.View, error) {
	ctx, cancel := s.o.Tables.Nodes.UntilStopped(ctx)
	defer cancel()
	t, _, err := s.definitions.find(ctx, body.Name, auth.Describe)
	if err != nil {
		return nil, err
	}
	if err := s.waits.await(ctx, t.Name, 0); err != nil {
		return nil, err
	}
	return s.Describe(ctx, body)
}
