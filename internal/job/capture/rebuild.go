package capture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A change that would touch stored values goes through a rebuild. The session copies the source into the staged table and writes the
// stream there, while readers have the former table as it was. The rebuild swaps the two once the saved state shows a complete copy.

// reshapeFor returns the rebuild that gives a table the columns of an alteration and the key of a shape.
func reshapeFor(stored *tablecatalog.Table, a protocol.Alteration, next *shape) protocol.Reshape {
	reshape := protocol.Reshape{Drop: a.Drop, Rename: a.Rename, Types: a.Widen, Add: a.Add, PrimaryKey: namesOf(next.key())}
	isLeftOut := func(name string) bool { return !slices.Contains(reshape.PrimaryKey, name) }
	if slices.ContainsFunc(routing.Renames(a.Rename).Names(stored.Options.BucketKey), isLeftOut) {
		reshape.BucketKey = reshape.PrimaryKey
	}
	if required := next.bucketKey(); required != nil {
		reshape.BucketKey = required
	}
	return reshape
}

// abandonRebuild ends the capture's rebuild of a table, if it has one. It fails if that has just replaced the table.
func (al *aligner) abandonRebuild(ctx context.Context, stored *tablecatalog.Table) error {
	if err := al.o.Rebuilds.Abandon(ctx, stored.ID, "the source's table has changed again"); err != nil {
		return err
	}
	if now, exists := al.o.Meta.View().Table(stored.Name); !exists || now.ID != stored.ID {
		return errRebuilding
	}
	return nil
}

func (al *aligner) startRebuild(ctx context.Context, name string, reshape protocol.Reshape) error {
	body := protocol.RebuildTable{Name: name, Reshape: reshape}
	_, err := al.o.Rebuilds.StartRefill(ctx, body, &rebuild.Refill{By: rebuild.Capture, Job: al.def.Name})
	if err == nil {
		al.log.Info("a captured table is rebuilt for its source's new shape", "table", name)
		return nil
	}
	if now, lookupErr := al.o.Catalog.Table(name); lookupErr == nil && now.Lifecycle.Phase.IsRebuilding() {
		return errRebuilding
	}
	return fmt.Errorf("its source has other columns or another key, and the rebuild for that cannot begin: %w", err)
}

// addedToStaged reports whether the staged table, which may be nil, is the one being written, and needs at most new columns for a shape.
// It takes none once it is complete, since it may be swapped in at any moment.
func (t *table) addedToStaged(staged *tablecatalog.Table, next *shape, softDeletes bool) (added protocol.Schema, goesOn bool) {
	if staged == nil || staged.ID != t.TableID || staged.Newest().ID != t.SchemaID || !hasKey(staged, next) {
		return protocol.Schema{}, false
	}
	var renames map[string]string
	if t.Shape.Source.OID == next.Source.OID {
		renames = columnRenames(t.Shape, next)
	}
	a, err := alterationFor(staged.Newest().Schema, next.fields(softDeletes), t.Shape, renames)
	if err != nil || len(a.Drop)+len(a.Rename) > 0 || a.Widen.Schema != nil || (a.Add.Schema != nil && !t.wasCopying) {
		return protocol.Schema{}, false
	}
	return a.Add, true
}

// stagedTable returns the table that replaces t.Former, with some added columns.
// Columns that have left the key get to take null, as a rebuild keeps that constraint.
func (al *aligner) stagedTable(ctx context.Context, t *table, added protocol.Schema) (*tablecatalog.Table, error) {
	staged := al.o.Rebuilds.Staged(t.Former.TableID)
	if staged == nil {
		return nil, errRebuilding
	}
	switch {
	case staged.ID == t.TableID:
	case t.refill != nil:
		t.dropSuspended()
		t.setRepair(&repair{Kind: copying, Refill: t.refill})
	default:
		t.startCopy()
	}
	fields := staged.Newest().Schema.Fields()
	relaxed := fields[:0]
	for _, f := range fields {
		if !f.Nullable && !slices.Contains(staged.Options.PrimaryKey, f.Name) {
			f.Nullable = true
			relaxed = append(relaxed, f)
		}
	}
	return al.alterColumns(ctx, staged, protocol.Alteration{Add: added, Widen: schemaOf(relaxed)})
}

// watchRebuilds brings the next check forward if a rebuild has ended.
func (s *tableSet) watchRebuilds(view *meta.State) {
	for _, t := range s.byName {
		if t.Former != nil && t.target != nil && !t.isCurrent(view) {
			s.timers.checkSoon()
		}
	}
}

// noteEndedRebuilds forgets the tables that were replaced, and stops those whose rebuild a user has cancelled.
func (w *catalogWatcher) noteEndedRebuilds() {
	for _, t := range w.tables.byName {
		if t.Former == nil || t.TableID == t.Former.TableID { // no staged table was written yet
			continue
		}
		target, err := w.o.Catalog.ByID(t.TableID)
		switch {
		case err == nil && target.Lifecycle.Phase != tablecatalog.Staged:
			t.Former = nil
			t.isDirty = true
		case err != nil && t.TableID != 0 && w.o.Rebuilds.WasCancelled(t.Former.TableID):
			t.TableID = 0
			w.tables.stop(t, "the rebuild for its source's new columns or key was cancelled; to begin it again, run: tidemark capture resume "+w.def.Name)
		}
	}
}

// BeginRefill implements [rebuild.Filler]. The session that has started the rebuild fills the staged table unasked.
func (s *Service) BeginRefill(context.Context, rebuild.Refill, *tablecatalog.Table) error { return nil }

// RefillProgress implements [rebuild.Filler].
func (s *Service) RefillProgress(refill rebuild.Refill, staged *tablecatalog.Table, _ rebuild.SourceEnds) (rebuild.RefillProgress, error) {
	capture := refill.Job
	view := s.o.Meta.View()
	p := rebuild.RefillProgress{Behind: 1}
	d, err := loadDefinition(view, capture)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		return p, &rebuild.StopError{Reason: "its capture was deleted"}
	}
	if err != nil {
		return p, err
	}
	var reported status
	if _, err := jobrecord.Read(view, statusKey(capture), &reported); err != nil {
		return p, err
	}
	var t tableState
	version, err := jobrecord.Read(view, tablesPrefix(capture)+staged.Lifecycle.Owner, &t)
	switch {
	case err != nil:
		return p, err
	case version == 0 || t.IsRemoved:
		return p, &rebuild.StopError{Reason: "its source is gone, or is no longer captured"}
	case t.TableID == staged.ID && !t.isCopying():
		p.Behind = 0
	case t.Stopped != "":
		p.Failure = fmt.Sprintf("%.500s", t.Stopped)
		p.State = jobapi.Failing
	case d.Paused:
		p.Failure = fmt.Sprintf("capture %s is paused", capture)
		p.State = jobapi.Paused
	case reported.Failure != "" && reported.Generation == d.Generation:
		p.Failure = fmt.Sprintf("capture %s is failing", capture)
		p.State = jobapi.Failing
	case t.TableID == staged.ID:
		p.Done = t.Repair.Rows
		p.Behind = max(t.Shape.Source.Rows-p.Done, 1)
		p.Failure = t.Repair.Waiting
	}
	return p, nil
}

// CheckPlan implements [rebuild.Filler]. The source decides a captured table's columns, key and rows.
func (s *Service) CheckPlan(_ context.Context, plan rebuild.Plan) (notes []string, err error) {
	if plan.Refill != nil && plan.Refill.By == rebuild.Capture {
		return nil, nil
	}
	definitions, err := s.definitions()
	if err != nil {
		return nil, err
	}
	for _, d := range definitions {
		var t tableState
		if _, err := jobrecord.Read(s.o.Meta.View(), tablesPrefix(d.Name)+plan.Table.Name, &t); err != nil {
			return nil, err
		}
		if !t.IsClaimed || t.IsRemoved {
			continue
		}
		if reason := t.objection(plan, d); reason != "" {
			return nil, invalid("capture %q fills the table, and could not go on: %s", d.Name, reason)
		}
		if !plan.IsInPlace {
			notes = append(notes, fmt.Sprintf("Capture %q goes on in the new table, and first compares all its rows with the source.", d.Name))
		}
	}
	return notes, nil
}

// objection returns why the table could not follow its source after a rebuild or alteration, or "".
func (t *tableState) objection(plan rebuild.Plan, d *definition) string {
	r := plan.Shape
	var captured []string
	if live := t.live(); live.Shape != nil {
		for _, f := range live.Shape.fields(d.SoftDeletes) {
			captured = append(captured, f.Name)
		}
	}
	isCaptured := func(path string) bool {
		return slices.ContainsFunc(captured, func(name string) bool { return path == name || strings.HasPrefix(path, name+".") })
	}
	changed := slices.Collect(maps.Keys(r.Rename))
	if r.Types.Schema != nil {
		changed = append(changed, arrowcast.Names(r.Types.Schema)...)
	}
	others := r
	others.Drop = nil
	others.Buckets = 0
	others.BucketKey = nil
	others.PartitionBy = nil
	others.PrimaryKey = nil
	switch {
	case plan.Refill != nil:
		return "its rows come from the source, not from a topic"
	case len(plan.Options.PartitionBy) > 0:
		return "a captured table has no partitions"
	case !slices.Equal(plan.Options.PrimaryKey, plan.Table.Options.PrimaryKey):
		return "the table has the key of its source; change it there"
	case t.Shape != nil && t.Shape.bucketKey() != nil && !slices.Equal(plan.Options.BucketKey, plan.Table.Options.BucketKey):
		return "its source has no key, so equal rows must share a bucket"
	case slices.ContainsFunc(r.Drop, isCaptured):
		return "the table has the columns of its source; leave one out with 'tidemark capture alter " + d.Name + " --add --exclude'"
	case plan.IsInPlace && !slices.ContainsFunc(changed, isCaptured):
	case len(r.Rename) > 0 || r.Types.Schema != nil || r.Add.Schema != nil:
		return "the table has the columns of its source; change them there, or store one as text with 'tidemark capture alter " + d.Name + " --add --text'"
	case string(jobrecord.Encode(others)) != "{}": // also the settings that rebuilds gain later
		return "the table has every row of its source; delete rows there"
	}
	return ""
}
