package ingest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A refill is a second definition, which decodes an ingestion's topic into the staged table of a rebuild. It has the ingestion's table
// name for its rights and errors, and its own source. The swap makes it the ingestion, so it needs no common position with the old one.

const (
	refillPrefix = "rebuild@"
	// refillSaveInterval is short, because writes are paused until the saved progress shows that the refill has caught up.
	refillSaveInterval = 200 * time.Millisecond
	maxRefillFindings  = 10
)

// Refills rebuilds the tables of ingestions from their topics, and keeps ingestions going through other rebuilds. It implements
// [rebuild.Filler].
type Refills struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
	progresses   *progresses
	checker      *checker
	host         *Host
}

// refillSettings is stored with the rebuild.
type refillSettings struct {
	// Before are the ingestion's settings when the rebuild began, and After those of the refill.
	Before     protocol.IngestionSpec `json:"before"`
	After      protocol.IngestionSpec `json:"after"`
	CreatedMs  int64                  `json:"created_ms"`
	Renamed    map[string]string      `json:"renamed,omitempty"`
	Start      []position             `json:"start"`
	Truncation *truncation            `json:"truncation,omitempty"`
}

// refilling is the two definitions of a refill. next is nil until it has been stored.
type refilling struct {
	settings      refillSettings
	current, next *definition
}

func (rf *Refills) loadRefilling(refill rebuild.Refill) (r refilling, err error) {
	if err := json.Unmarshal(refill.Settings, &r.settings); err != nil {
		return r, err
	}
	view := rf.o.Meta.View()
	r.current, err = loadDefinition(view, refill.Job)
	switch {
	case errors.Is(err, tablecatalog.ErrNotFound):
		return r, &rebuild.StopError{Reason: "its ingestion was deleted"}
	case err != nil:
		return r, err
	case r.current.CreatedMs != r.settings.CreatedMs || !bytes.Equal(jobrecord.Encode(r.current.IngestionSpec), jobrecord.Encode(r.settings.Before)):
		return r, &rebuild.StopError{Reason: "its ingestion was altered, which the swap would undo"}
	}
	r.next, err = loadDefinition(view, refillPrefix+refill.Job)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		return r, nil
	}
	return r, err
}

// retypingNotes warns of a refill in which a column's new type could move values to _rest, since that does not stop it.
func retypingNotes(plan rebuild.Plan) ([]string, error) {
	if plan.Refill.By != rebuild.Ingestion {
		return nil, nil
	}
	var settings refillSettings
	if err := json.Unmarshal(plan.Refill.Settings, &settings); err != nil {
		return nil, err
	}
	isRetyped := func(old arrow.Field) bool {
		planned, stays := plan.Schema.FieldsByName(cmp.Or(plan.Shape.Rename[old.Name], old.Name))
		return stays && !arrow.TypeEqual(old.Type, planned[0].Type)
	}
	if settings.After.Strict || !slices.ContainsFunc(plan.Table.Newest().Schema.Fields(), isRetyped) {
		return nil, nil
	}
	return []string{"In JSON without a schema, a value that its new type cannot hold goes to _rest, and the column has null. --strict stops at such a record instead."}, nil
}

// RefillProgress implements [rebuild.Filler].
func (rf *Refills) RefillProgress(refill rebuild.Refill, staged *tablecatalog.Table, seen rebuild.SourceEnds) (rebuild.RefillProgress, error) {
	r, err := rf.loadRefilling(refill)
	if err != nil {
		return rebuild.RefillProgress{}, err
	}
	result := rebuild.RefillProgress{NeedsBegin: r.next == nil, Behind: 1, Sources: r.current.ownSources()}
	switch {
	case len(r.current.Lost) > 0 && !refill.AllowLoss:
		return result, &rebuild.StopError{Reason: r.current.describeLoss()}
	case r.next == nil || r.next.TableID != staged.ID: // the latter belongs to an earlier rebuild, which is removing itself
		return result, nil
	}
	current, err := rf.progresses.of(r.current)
	if err != nil {
		return result, err
	}
	got, err := rf.progresses.of(r.next)
	if err != nil {
		return result, err
	}
	if got.Missed > 0 && !refill.AllowLoss {
		return result, &rebuild.StopError{Reason: "records were deleted from the topic before they were read again; " + rebuild.AllowLossHint}
	}
	result.Behind = 0
	if r.next.pendingRestart() != nil {
		result.Behind = 1
	}
	wanted := current.clone()
	wanted.raiseTo(seen[r.current.Source])
	wanted.raiseTo(seen[r.next.Source])
	start := progress{Positions: r.settings.Start}
	for partition := range int32(max(len(wanted.Positions), len(got.Positions))) {
		next := got.position(partition).Next
		result.Done += max(next-start.position(partition).Next, 0)
		if r.current.Lost[partition] != "" { // the ingestion's offset is not one of the records that it has now
			continue
		}
		result.Behind += max(wanted.position(partition).Next-next, 0)
		result.Ahead += max(next-current.position(partition).Next, 0)
	}
	if got.Failed != r.next.Version {
		return result, nil
	}
	if got.Blocked != nil && got.Blocked.Record != nil && result.Behind > 0 {
		return result, &rebuild.StopError{Reason: "the table needs a column first", Findings: []string{got.Blocked.Record.Reason}}
	}
	result.Failure = got.Failure
	return result, nil
}

// raiseTo moves the positions forward to some offsets, by partition. The result is only for comparing: it must not be saved.
func (p *progress) raiseTo(ends map[int32]int64) {
	for partition, end := range ends {
		at := p.at(partition)
		at.Next = max(at.Next, end)
	}
}

// BeginRefill implements [rebuild.Filler]. It stores the second definition only while the table is staged. Afterwards it would store
// each record twice.
func (rf *Refills) BeginRefill(ctx context.Context, refill rebuild.Refill, staged *tablecatalog.Table) error {
	r, err := rf.loadRefilling(refill)
	if err == nil {
		staged, err = rf.o.Catalog.ByID(staged.ID)
	}
	if err != nil {
		return err
	}
	if staged.Lifecycle.Phase != tablecatalog.Staged {
		return errChanged
	}
	d := &definition{
		IngestionSpec: r.settings.After, Creator: r.current.Creator, CreatedMs: r.current.CreatedMs,
		TopicID: r.current.TopicID, Source: rand.Uint64(), YieldsKeys: r.current.YieldsKeys, ErrorsBase: r.current.ErrorsBase,
		AbsentSchemas: r.current.AbsentSchemas, Truncation: r.settings.Truncation, Refills: r.current.Name, KnowsEdits: true,
	}
	d.Name = refillPrefix + d.Refills
	d.bindTo(staged)
	d.adoptShape(staged, r.settings.Renamed)
	d.Flexible = !d.Strict
	d.ChoseUnmatched = true
	d.FollowsDefaults = rf.o.Meta.View().Level() >= meta.LevelRelease0120
	rf.definitions.beginKeepingSettings(d)
	if d.Truncation != nil {
		d.Truncation.Run = d.Source
	}
	first := progress{Positions: r.settings.Start}
	first.markStarts(rf.o.Now())
	change := tablejob.Replace(d.key(), 0, d)
	change.Expect(staged)
	change.Command.Put = append(change.Command.Put, jobrecord.Put(d.progressKey(), first))
	return rf.o.Commit(ctx, change)
}

// HandOver implements [rebuild.Filler].
func (rf *Refills) HandOver(ctx context.Context, refill rebuild.Refill, staged *tablecatalog.Table, seen rebuild.SourceEnds, swap *tablecatalog.Change) error {
	r, err := rf.loadRefilling(refill)
	switch {
	case err != nil:
		return err
	case r.next == nil || r.next.TableID != staged.ID:
		return errChanged
	case r.current.isReplaying():
		return tableservice.Errorf(tableservice.Aborted, "the swap waits until ingestion %q has finished its replay", r.current.Name)
	}
	if !refill.AllowLoss {
		if err := rf.checkNewErrors(ctx, r, seen); err != nil {
			return err
		}
	}
	rf.host.saveProgress(ctx, staged.ID) // the successor has another name, so it does not wait for the last save of the refill
	successor := *r.next
	successor.Name = r.current.Name
	successor.Parent = r.current.Parent
	successor.Paused = r.current.Paused && r.current.Obstacle == nil
	successor.Refills = ""
	successor.ReplacedRuns = append(r.current.errorRuns(), r.current.ReplacedRuns...)
	c := &swap.Command
	for _, d := range []*definition{r.current, r.next} {
		c.ExpectKeys = append(c.ExpectKeys, meta.ExpectedKey{Key: d.key(), Version: d.Version})
	}
	c.Delete = append(c.Delete, jobrecord.Deletes(append(r.current.sourceKeys(), r.next.key())...)...)
	c.Put = append(c.Put, jobrecord.Put(successor.key(), successor))
	return nil
}

// WithoutExcluded implements [rebuild.Filler].
func (*Refills) WithoutExcluded(refill rebuild.Refill, old arrowcast.Version) arrowcast.Version {
	var settings refillSettings
	_ = json.Unmarshal(refill.Settings, &settings) // HandOver has read them
	return convert.WithoutExcluded(old, settings.Before, settings.After)
}

// errorRuns returns those under which the errors table may have rows of the definition.
func (d *definition) errorRuns() []uint64 {
	runs := []uint64{d.runID()}
	for _, former := range d.FormerRuns {
		runs = append(runs, former.Run)
	}
	return runs
}

// checkNewErrors stops a rebuild if records that the old table has do not fit the new one, or if one should pause the ingestion.
func (rf *Refills) checkNewErrors(ctx context.Context, r refilling, seen rebuild.SourceEnds) error {
	stored, err := rf.progresses.of(r.current)
	if err != nil {
		return err
	}
	stored.raiseTo(seen[r.current.Source])
	errorsTable := rf.errorsTables.of(r.current)
	failed := map[replay.Position]bool{}
	err = errorsTable.Positions(ctx, r.next.runID(), func(at replay.Position, code reason.Code) {
		if code == reason.BlockedByDelete { // which earlier releases dropped; the count of rows shows if the old table has it
			return
		}
		if at.Offset < stored.position(at.Partition).Next || r.next.OnError == protocol.OnErrorPause {
			failed[at] = true
		}
	})
	for _, run := range r.current.errorRuns() {
		if err == nil && len(failed) > 0 {
			err = errorsTable.Positions(ctx, run, func(at replay.Position, _ reason.Code) { delete(failed, at) })
		}
	}
	if err != nil || len(failed) == 0 {
		return err
	}
	stop := &rebuild.StopError{Reason: misfitsReason(len(failed))}
	err = errorsTable.Reasons(ctx, r.next.runID(), func(at replay.Position, why reason.Reason) {
		if failed[at] && len(stop.Findings) < maxRefillFindings {
			stop.Findings = append(stop.Findings, supervisor.Shorten(fmt.Sprintf("partition %d, offset %d: %s", at.Partition, at.Offset, why.Text)))
		}
	})
	if err != nil {
		return err
	}
	return stop
}

// isAbandoned reports whether d is a refill whose rebuild has ended without a swap.
func (d *definition) isAbandoned(view *meta.State) bool {
	_, exists := view.TableByID(d.TableID)
	return d.Refills != "" && !exists
}

// checkNotRefilled refuses a new position for an ingestion that is being rebuilt, because the swap would undo it.
func (d *definition) checkNotRefilled(view *meta.State) error {
	refill, err := loadDefinition(view, refillPrefix+d.Name)
	if err != nil || refill.isAbandoned(view) {
		return nil
	}
	return tableservice.Errorf(tableservice.Precondition, "ingestion %q is being rebuilt; wait, or run 'tidemark ingest rebuild %s --cancel'", d.Name, d.Name)
}

// removeRefill removes an abandoned refill and its errors.
func (w *worker) removeRefill(ctx context.Context) error {
	if err := w.deleteErrors(ctx, w.def.runID()); err != nil {
		return err
	}
	change := tablejob.Expect(w.def.key(), w.def.Version) // a later rebuild uses the same key
	change.Command.Delete = jobrecord.Deletes(append(w.def.sourceKeys(), w.def.key())...)
	return w.o.Commit(ctx, change)
}

// removeReplacedErrors deletes the errors of the definition that a refill has replaced, whose records the refill has decided anew.
func (w *worker) removeReplacedErrors(ctx context.Context) error {
	for _, run := range w.def.ReplacedRuns {
		if err := w.deleteErrors(ctx, run); err != nil {
			return err
		}
	}
	changed := *w.def
	changed.ReplacedRuns = nil
	return w.definitions.store(ctx, &changed)
}

// deleteErrors removes the errors of a run, even if the creator has lost the right to. The audit log still names the creator.
func (w *worker) deleteErrors(ctx context.Context, run uint64) error {
	ctx = auth.WithoutSession(w.o.AsCreator(ctx, w.def.Creator))
	return w.errorsTable().DeleteRun(ctx, run)
}
