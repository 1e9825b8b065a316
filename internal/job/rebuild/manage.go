package rebuild

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	defaultKeepOld = 24 * time.Hour
	// minKeepOld is longer than writers retry: only the old table knows which of their batches it has.
	minKeepOld = 5 * time.Minute
	maxKeepOld = 100 * 365 * 24 * time.Hour
	startTries = 3
)

// table authorizes operations on a table before it looks the name up.
func (s *Service) table(ctx context.Context, name string, operations ...auth.Operation) (*tablecatalog.Table, error) {
	if err := s.o.Authorize(ctx, protocol.FullName(name), operations...); err != nil {
		return nil, err
	}
	if err := s.o.CatchUp(ctx); err != nil {
		return nil, err
	}
	t, err := s.o.Catalog.Table(name)
	if err != nil {
		return nil, err
	}
	// The first check may have come before this node knew the table, and so its owner.
	for _, rightsName := range t.RightsNames() {
		if err := s.o.Authorize(ctx, rightsName, operations...); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// Start begins a rebuild from the table's own rows. It needs the rights to read, write and alter the table, and goes on without the caller.
func (s *Service) Start(ctx context.Context, body protocol.RebuildTable) (*protocol.Rebuild, error) {
	return s.StartRefill(ctx, body, nil)
}

// StartRefill is [Service.Start] for a table that is filled from a topic, unless refill is nil.
func (s *Service) StartRefill(ctx context.Context, body protocol.RebuildTable, refill *Refill) (*protocol.Rebuild, error) {
	for range startTries {
		started, err := s.tryStart(ctx, body, refill)
		if !errors.Is(err, meta.ConfigConflict) { // the other change may be this request, through another node
			return started, err
		}
	}
	return nil, tableservice.Errorf(tableservice.Aborted, "table %q was changed at the same time; try again", body.Name)
}

func (s *Service) tryStart(ctx context.Context, body protocol.RebuildTable, refill *Refill) (*protocol.Rebuild, error) {
	old, r, err := s.prepare(ctx, body, refill)
	if err != nil {
		return nil, err
	}
	if old.Lifecycle.Phase.IsRebuilding() {
		if running, err := loadRecord(s.o.Meta.View(), old.ID); err == nil && s.loadCondition(ctx, running) == nil && running.hasRequestOf(r) {
			// The answer may have been lost.
			return s.describe(ctx, old.Name, running)
		}
		return nil, runningError(old)
	}
	if stopped, err := loadRecord(s.o.Meta.View(), old.ID); err == nil {
		r.Version = stopped.Version
	}
	return s.commitStart(ctx, old, r, &tablecatalog.Change{})
}

// RestartRefill is [Service.StartRefill] in place of a view's running rebuild, if there is one. It is one change of the metadata, so
// nobody finds the view without a rebuild in between. unchanged has only expectations, about what the caller has made the refill from.
// A concurrent change is a [meta.ConfigConflict].
func (s *Service) RestartRefill(ctx context.Context, body protocol.RebuildTable, refill *Refill, unchanged tablecatalog.Change) (*protocol.Rebuild, error) {
	old, r, err := s.prepare(ctx, body, refill)
	if err != nil {
		return nil, err
	}
	staging := &unchanged
	former, err := loadRecord(s.o.Meta.View(), old.ID)
	if err != nil {
		return s.commitStart(ctx, old, r, staging)
	}
	r.Version = former.Version
	if former.isRunning() {
		if !former.Refill.isOfView() {
			return nil, runningError(old)
		}
		staging.Command.Delete = []meta.DeleteKv{{Key: former.statusKey()}}
		if staged := s.stagedOf(former); staged != nil {
			staging.Drop(staged)
		}
	}
	return s.commitStart(ctx, old, r, staging)
}

func runningError(t *tablecatalog.Table) error {
	return tableservice.Errorf(tableservice.Exists,
		"table %q is being rebuilt; 'tidemark table rebuild %[1]s --status' shows how far that is, and --cancel ends it", t.Name)
}

// commitStart stores a rebuild's first record and its staged table, with the expectations and changes that staging already has.
func (s *Service) commitStart(ctx context.Context, old *tablecatalog.Table, r *record, staging *tablecatalog.Change) (*protocol.Rebuild, error) {
	p, err := s.stage(staging, r, old)
	if err != nil {
		return nil, err
	}
	notes, err := s.checkPlan(ctx, r, old, p)
	if err != nil {
		return nil, err
	}
	notes = append(notes, p.textNotes(old.Newest().Schema)...)
	r.Notes = append(p.notes(old.Options, r.Refill), notes...)
	change := r.edited(func(*record) {})
	change.Command.ExpectTables = staging.Command.ExpectTables
	change.Command.ExpectKeys = append(change.Command.ExpectKeys, staging.Command.ExpectKeys...)
	change.Command.Drop = staging.Command.Drop
	change.Command.Delete = staging.Command.Delete
	change.Command.Create = staging.Command.Create
	change.Command.Put = slices.Concat(change.Command.Put, staging.Command.Put, []meta.PutKv{jobrecord.Put(r.statusKey(), status{})})
	change.SetPhase(old, tablecatalog.Copying)
	s.o.Audit(ctx, "rebuild table", old.Name, "")
	if r.HasWhere {
		if err := s.putObject(ctx, r, whereObject, r.condition()); err != nil {
			return nil, err
		}
	}
	if err := s.o.Commit(ctx, change); err != nil {
		return nil, err
	}
	return s.describe(ctx, old.Name, r)
}

// prepare checks a request, and returns its table and its first record.
func (s *Service) prepare(ctx context.Context, body protocol.RebuildTable, refill *Refill) (*tablecatalog.Table, *record, error) {
	old, err := s.table(ctx, body.Name, auth.Alter, auth.Read, auth.Write)
	if err != nil {
		return nil, nil, err
	}
	r := &record{
		Table: old.ID, Name: old.Name, Shape: body.Reshape, Refill: refill, State: protocol.RebuildRunning,
		KeepOldMs: min(cmp.Or(body.KeepOldMs, defaultKeepOld.Milliseconds()), maxKeepOld.Milliseconds()),
		StartedMs: s.o.Now().UnixMilli(), Source: rand.Uint64(), Followed: old.Newest().ID, HasWhere: body.Where != "",
	}
	switch {
	case old.Lifecycle.Owner != "":
		return nil, nil, invalid("table %q belongs to a rebuild of %q, and cannot be rebuilt itself", old.Name, old.Lifecycle.Owner)
	case r.Shape.Where != "" && refill != nil:
		return nil, nil, invalid("the rebuild of an ingestion selects records by the ingestion's setting where, not rows of the table")
	case r.KeepOldMs < minKeepOld.Milliseconds():
		return nil, nil, invalid("the old table is kept for at least 5 minutes, so that writers can learn which of their batches it has")
	}
	if r.Shape.Where != "" {
		if r.Shape.Where, err = filter.FixTime(r.Shape.Where, s.o.Now()); err != nil {
			return nil, nil, invalid("%v", err)
		}
	}
	return old, r, s.checkOldName(r)
}

// checkOldName fails if a user's table has the name that the swap gives the old one. Such names cannot be reserved, since tables from
// before release 0.5.0 may have them.
func (s *Service) checkOldName(r *record) error {
	if _, isTaken := s.o.Meta.View().Table(r.oldName()); isTaken {
		return fmt.Errorf("the old table needs the name %q, which %w; rename that table", r.oldName(), tablecatalog.ErrExists)
	}
	return nil
}

// stage checks a rebuild against the old table's newest columns, and adds the creation of the staged table to a change.
func (s *Service) stage(change *tablecatalog.Change, r *record, old *tablecatalog.Table) (*plan, error) {
	p, err := newPlan(r.Shape, old.Newest().Schema, old.Options)
	if err != nil {
		return nil, err
	}
	p.restChanges = tableservice.RestChangesOf(old, r.Shape)
	if err := checkKeep(r.Shape, p.options, r.Refill != nil); err != nil {
		return nil, err
	}
	if r.Refill == nil {
		if err := p.checkCopyable(); err != nil {
			return nil, err
		}
		if _, err := p.newTransform(old.Newest().Schema, p.schema); err != nil {
			return nil, err
		}
	}
	former := s.o.Catalog.InheritedNames(old, r.Shape)
	return p, s.o.Catalog.Stage(change, r.stagedName(), old, former, p.schema, p.options, s.o.Now().UnixMilli())
}

// find returns the record of a table's latest rebuild, or of the one that replaced or was to replace the table with an id.
func (s *Service) find(t *tablecatalog.Table, id uint64) (*record, error) {
	ids := []uint64{uint64(t.ID)}
	for _, p := range slices.Backward(t.Lifecycle.Predecessors) {
		ids = append(ids, p.ID)
	}
	for _, candidate := range ids {
		if id != 0 && id != candidate {
			continue
		}
		if r, err := loadRecord(s.o.Meta.View(), meta.TableID(candidate)); !isNotFound(err) {
			return r, err
		}
	}
	return nil, tableservice.Errorf(tableservice.NotFound, "table %q has no running or recent rebuild", t.Name)
}

// Describe returns the state of a rebuild, which is done only once a recovery would keep its swap. Only those who may read the table get reasons and findings.
func (s *Service) Describe(ctx context.Context, body flightrpc.OnRebuild) (*protocol.Rebuild, error) {
	t, err := s.table(ctx, body.Name, auth.Describe)
	if err != nil {
		return nil, err
	}
	r, err := s.find(t, body.TableID)
	if err != nil {
		return nil, err
	}
	if r.State == protocol.RebuildDone && !s.isSwapSaved(ctx, t) {
		return &protocol.Rebuild{
			Name: r.Name, TableID: uint64(r.Table), State: protocol.RebuildRunning, StartedMs: r.StartedMs, Done: r.Rows, Total: r.Rows,
			Reason: "the tables are swapped, but the object store has yet to record that",
		}, nil
	}
	result, err := s.describe(ctx, t.Name, r)
	if err == nil && r.HasFindings && s.mayRead(ctx, t.Name) {
		err = s.getObject(ctx, r, findingsObject, &result.Findings)
	}
	return result, err
}

func (s *Service) mayRead(ctx context.Context, table string) bool {
	isUnreadable := func(name string) bool { return !auth.Allowed(ctx, auth.Read, auth.Topic(name)) }
	return !slices.ContainsFunc(s.o.Catalog.RightsNames(table), isUnreadable)
}

func (s *Service) describe(ctx context.Context, table string, r *record) (*protocol.Rebuild, error) {
	result := &protocol.Rebuild{
		Name: r.Name, TableID: uint64(r.Table), State: r.State, StartedMs: r.StartedMs, Done: r.Rows, Total: r.Rows,
		Reason: r.Reason, Findings: r.Findings, Notes: r.Notes, ExpiresMs: r.ExpiresMs, PausedMs: r.PausedMs, LeftOut: r.LeftOut,
	}
	if r.Refill != nil && r.Refill.By == Ingestion {
		result.Ingestion = r.Refill.Job
	}
	switch r.State {
	case protocol.RebuildDone:
		result.OldTable = r.oldName()
	case protocol.RebuildRunning:
		var now status
		if _, err := jobrecord.Read(s.o.Meta.View(), r.statusKey(), &now); err != nil {
			return nil, err
		}
		result.Done = now.Done
		result.Total = now.Total
		result.Reason = now.Waiting
	}
	if result.Reason != "" && !s.mayRead(ctx, table) {
		result.Reason = "(shown to those who may read the table)"
		result.Findings = nil
	}
	return result, nil
}

// Cancel ends a running rebuild, and leaves the table as it was.
func (s *Service) Cancel(ctx context.Context, body flightrpc.OnRebuild) (*protocol.Rebuild, error) {
	var r *record
	err := jobs.Update(func() (edit jobs.Edit, err error) {
		t, err := s.table(ctx, body.Name, auth.Alter)
		if err != nil {
			return edit, err
		}
		if r, err = s.find(t, body.TableID); err != nil {
			return edit, err
		}
		if !r.isRunning() {
			return edit, tableservice.Errorf(tableservice.Precondition, "the rebuild of table %q is %s already", t.Name, r.State)
		}
		edit.Audit = func() { s.o.Audit(ctx, "cancel rebuild", t.Name, "") }
		edit.Store = func() error { return s.stop(ctx, r, &StopError{Reason: Cancelled}) }
		return edit, nil
	})
	if err != nil {
		return nil, err
	}
	return s.Describe(ctx, flightrpc.OnRebuild{Named: body.Named, TableID: uint64(r.Table)})
}

// Cancelled is the reason of a rebuild that a user has ended.
const Cancelled = "it was cancelled"

// HasShape reports whether the latest rebuild of the table with an id was asked for a shape.
func (s *Service) HasShape(id meta.TableID, shape protocol.Reshape) bool {
	r, err := loadRecord(s.o.Meta.View(), id)
	return err == nil && !r.HasWhere && bytes.Equal(jobrecord.Encode(r.Shape), jobrecord.Encode(shape))
}

// Abandon stops the running rebuild that a capture or a view has started for a table. If there is none, it does nothing.
func (s *Service) Abandon(ctx context.Context, table meta.TableID, reason string) error {
	r, err := loadRecord(s.o.Meta.View(), table)
	switch {
	case isNotFound(err):
		return nil
	case err != nil:
		return err
	case !r.Refill.isOwnedByJob() || !r.isRunning():
		return nil
	}
	return s.stop(ctx, r, &StopError{Reason: reason})
}

// Staged returns the table that a capture or a view is to fill in place of one with an id, or nil.
func (s *Service) Staged(table meta.TableID) *tablecatalog.Table {
	r, err := loadRecord(s.o.Meta.View(), table)
	if err != nil || !r.Refill.isOwnedByJob() || !r.isRunning() {
		return nil
	}
	return s.stagedOf(r)
}

// RunningRefill returns the refill that is running for the table with an id, and the shape that was asked for. Without one, it returns nil.
func (s *Service) RunningRefill(table meta.TableID) (*Refill, protocol.Reshape) {
	r, err := loadRecord(s.o.Meta.View(), table)
	if err != nil || !r.isRunning() {
		return nil, protocol.Reshape{}
	}
	return r.Refill, r.Shape
}

// WasCancelled reports whether a user has ended the latest rebuild of the table with an id.
func (s *Service) WasCancelled(table meta.TableID) bool {
	r, err := loadRecord(s.o.Meta.View(), table)
	return err == nil && r.Reason == Cancelled
}
