package view

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (w *worker) round(ctx context.Context, s situation, next step, p *pace) error {
	t := s.view.table
	name := w.name(s)
	if err := s.checkColumns(name); err != nil {
		return err
	}
	switch {
	case next.lost != "":
		return invalid("its source %q has lost rows that the view had not read; to go on without them, run: tidemark view resume %s --skip-lost", next.lost, name)
	case next.restart != "" && s.last.Outlives && t.Lifecycle.Phase == tablecatalog.Ordinary:
		return lossError(name, next.restart)
	case next.restart != "" && (s.last.Outlives || !t.Keyed() || s.needsSlices()):
		return w.rebuild(ctx, s, next.restart, w.def.NullKeys)
	case next.hasFailingRows:
		return failingError(name, s.last.Failing)
	case s.statement != nil && !t.Keyed():
		return w.rebuild(ctx, s, "a statement has changed rows of its source", w.def.NullKeys)
	}
	if next.restart != "" && s.last.IsFilled && w.def.Planned.Kind != protocol.PlanFull {
		w.o.Log.Info("a view is computed again from all rows", "view", name, "because", next.restart)
	}
	out := newWriter(w, s.view)
	if next.hasChanges {
		result, took, err := w.compute(ctx, s, next, out)
		w.expected = expectedAfter(w.expected, took, err)
		if err == nil && next.restart != "" { // it has read all rows, and the next one will not
			w.expected = 0
		}
		p.rest = w.restAfter(next, took, err)
		switch {
		case errors.Is(err, errPreempted):
			p.hasMore = true
			return nil
		case s.mayNeedFewerRows(next, err) && w.sliceRows > minSliceRows:
			w.sliceRows /= 4
			return err
		case err != nil && w.observer.hasLostPartition(ctx, next.next.Sources): // a failure would stop the view, and end its hold on removed rows
			p.hasMore = true
			return nil
		case err != nil:
			return withRemedy(err, name, s)
		case result.LacksRemoved:
			w.lacksRemoved = true
			p.hasMore = true
			return nil
		case result.Inconvertible != "":
			return lossError(name, result.Inconvertible)
		case result.Outdated != "":
			return w.rebuild(ctx, s, fmt.Sprintf("its source %q has got another key, other types or new fields", result.Outdated), w.def.NullKeys)
		case result.NullKey != "":
			return w.rebuild(ctx, s, fmt.Sprintf("a row has null in the column %q of its key", result.NullKey), true)
		case result.IsAhead && next.isPartial: // the metadata is older than several rounds
			w.sliceRows *= 2
			p.hasMore = true
			return nil
		case result.IsAhead && s.last.Outlives && t.Lifecycle.Phase == tablecatalog.Ordinary:
			return lossError(name, "it has rows that its source no longer gives")
		case result.IsAhead:
			return w.rebuild(ctx, s, "it has rows that its source no longer gives", false)
		}
		next.next.note(result)
		if result.HasScanned {
			if next.next.MayLackRows, err = w.observer.hasLostRowsSince(ctx, s.sources, next.next.Sources); err != nil {
				return err
			}
		}
	}
	w.lacksRemoved = false
	p.hasWorked = true
	p.hasMore = next.isPartial
	for _, source := range s.sources { // the old table of a rebuild may be gone before the next interval
		p.hasMore = p.hasMore || source.isReplaced()
	}
	if !next.isPartial {
		w.sliceRows = sliceRows
	}
	finishing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(commitGrace, cancel) })()
	return withRemedy(w.finish(finishing, s, next, out), name, s)
}

// mayNeedFewerRows reports whether a round has failed in a way that smaller ones could avoid.
func (s situation) mayNeedFewerRows(next step, err error) bool {
	isExhausted := tableservice.KindOf(err) == tableservice.Exhausted
	if isExhausted && !next.isFull(s.def) {
		return true
	}
	isTooSlow := errors.Is(err, sqlpool.ErrTimeout)
	return s.canBeFilledInSlices() && (isExhausted || isTooSlow)
}

// restAfter returns how long the view waits after a round that has computed for some time.
func (w *worker) restAfter(next step, took time.Duration, err error) time.Duration {
	switch {
	case errors.Is(err, errPreempted), tableservice.KindOf(err) == tableservice.Unavailable: // the latter has waited for a node
		return 0
	case err != nil, w.def.Planned.Kind == protocol.PlanFull:
		return fullRest * took
	case next.isPartial:
		return 0
	}
	return took
}

// withRemedy adds to the failure of a round what the owner of the view with a name can do about it, unless it says so itself.
func withRemedy(err error, name string, s situation) error {
	if err == nil {
		return nil
	}
	kind, text := tableservice.KindOf(err), tableservice.Message(err)
	alter := alterCommand(name, s.last)
	var remedy string
	switch {
	case kind == tableservice.Denied:
		remedy = "Give its creator that right, or take the view over with " + alter
	case kind == tableservice.Invalid && !strings.Contains(text, "tidemark "):
		remedy = "The view goes on once the rows on which its query fails are corrected or deleted. Or give it a query that takes them, as with TRY(...), by " + alter
	case errors.Is(err, sqlpool.ErrTimeout):
		remedy = "Raise that setting, or give the view a cheaper query with " + alter
	case kind == tableservice.Exhausted && strings.Contains(text, "memory"):
		remedy = "Give the SQL workers more memory, or give the view a smaller result with " + alter
	default:
		return err
	}
	return tableservice.Errorf(kind, "%.1500s\n%s", text, remedy)
}

// explainCreator replaces the failure of an attempt if the view's creator was deleted. That is its cause, whatever step has noticed.
func (w *worker) explainCreator(failure error) error {
	if failure == nil {
		return nil
	}
	creator := w.o.Identities.SessionOf(w.def.Creator)
	state := w.o.Meta.View()
	t, exists := state.TableByID(w.def.table)
	if !exists || creator == nil || creator.Revoked() == nil {
		return failure
	}
	return tableservice.Errorf(tableservice.Denied, "it runs with the rights of its creator %q, who was deleted. Create that user again, or take the view over "+
		"with 'tidemark view alter %s QUERY', where QUERY is the one that it runs", creator.UserName(), w.o.Catalog.RightsNamesAsOf(state, t)[0])
}

// checkColumns fails if a source lacks a column that the plan of the view with a name reads.
func (s situation) checkColumns(view string) error {
	for name, source := range s.sources {
		for _, column := range s.def.Planned.Columns[name] {
			if !source.table.Newest().Schema.HasField(column) {
				rebuild := "tidemark view rebuild " + view
				if s.last.Outlives {
					rebuild += " --allow-loss"
				}
				return invalid("its source %q no longer has the column %q; give the view another query with %s. If only a * in the query "+
					"reads that column, run: %s", name, column, alterCommand(view, s.last), rebuild)
			}
		}
	}
	return nil
}

// compute has a SQL worker send the rows of a round to out. took is as in [slots.run].
func (w *worker) compute(ctx context.Context, s situation, next step, out *writer) (result outcome, took time.Duration, err error) {
	t := task{Op: opRound, Program: w.def.Planned.Program, IsFull: next.isFull(w.def), Sources: map[string]input{}, Former: next.former}
	t.IsPartial = next.former != nil && next.isPartial
	if lineage := w.def.Planned.Lineage; lineage != nil {
		t.TextTypes = lineage.TextTypes
	}
	for name, source := range s.sources {
		from := new(next.from[name])
		if t.IsFull || t.Former != nil || next.difference != nil {
			from = nil
		}
		in := inputOf(source.table, from, next.next.Sources[name], w.def.Planned.Columns[name])
		in.Table = name // so the last rows of a table that was rebuilt get the types of the new one
		if !t.IsFull {
			in.Removed = removedRows(source.table, next.removed[name], w.def.Planned.Columns[name])
		}
		if next.difference != nil {
			if in.Statement, err = w.readDifference(ctx, name, *next.difference); err != nil {
				return result, 0, err
			}
		}
		t.HasOutlived = s.last.Outlives && source.isReplaced()
		t.Sources[name] = in
	}
	from := &s.last.View
	if t.IsFull {
		from = nil
	}
	t.View = new(inputOf(s.view.table, from, s.view.position, nil))
	took, err = w.sql.slots.run(ctx, w.expected, func(ctx context.Context, begin func()) error {
		t.onBegin = begin
		return w.sql.run(w.o.AsCreator(ctx, w.def.Creator), t, &result, out.output(ctx))
	})
	return result, took, err
}

var (
	errOtherOwner     = tableservice.Errorf(tableservice.Aborted, "another node has worked on the view")
	errTooManyBuckets = invalid("the tables that it reads have too many buckets for their offsets to be recorded; give them fewer with 'tidemark table rebuild'")
)

// finish writes the last rows of a round, and then its checkpoint.
func (w *worker) finish(ctx context.Context, s situation, next step, out *writer) (err error) {
	c := next.next
	if c.View, err = out.close(ctx); err != nil {
		return err
	}
	c.Rounds++
	c.IsStopped = false
	c.RoundMs = w.o.Now().UnixMilli()
	c.IsHeld = true
	name := s.view.table.Name
	requests, err := requestsTo(w.o.Meta.View(), name)
	if err != nil {
		return err
	}
	c.Kept = keptFor(requests, name, s.last, c)
	err = saveRecord(ctx, w.o.Meta, checkpointKey(w.def.table), c.stored, c)
	if errors.Is(err, errTooManyBuckets) { // the requesters ask again
		c.Kept = nil
		err = saveRecord(ctx, w.o.Meta, checkpointKey(w.def.table), c.stored, c)
	}
	if errors.Is(err, errTooManyBuckets) {
		return err
	}
	if err != nil {
		w.claimed = 0 // which also settles whether this checkpoint counts
	}
	w.job.Progress(c.Rounds, !next.isPartial)
	return err
}

// rebuild starts to build the view anew beside itself. If it has outlived rows of its source, the new one inherits.
func (w *worker) rebuild(ctx context.Context, s situation, reason string, nullKeys bool) error {
	t := s.view.table
	w.isReplaced = true
	if t.Lifecycle.Phase.IsRebuilding() {
		return nil
	}
	isStaged := t.Lifecycle.Phase == tablecatalog.Staged
	inherits := (s.last.Outlives && !isStaged) || isHeir(t, w.def)
	name := w.name(s)
	buckets := t.Buckets
	if isStaged {
		var err error
		if t, err = w.o.Catalog.Table(name); err != nil {
			return err
		}
	}
	d := &definition{
		Query: w.def.Query, PrimaryKey: w.def.PrimaryKey, IntervalMs: w.def.IntervalMs, Creator: w.def.Creator, NullKeys: nullKeys,
		FormerSources: w.def.allSources(), Written: w.def.Written, Dialect: w.def.Dialect,
		DropsExpired: w.def.DropsExpired || !w.def.Planned.onlyReadsChanges(), ChoseExpiry: w.def.ChoseExpiry, IsForced: !isStaged || w.def.IsForced,
	}
	if inherits {
		d.inheritFrom(w.def)
	}
	if inherits && s.statement != nil && !t.Keyed() {
		d.AppliesStatement = s.statement.old
	}
	schema, err := w.sql.plan(w.o.AsCreator(ctx, w.def.Creator), name, d)
	if tableservice.KindOf(err) == tableservice.Invalid {
		return invalid("it must be planned again, because %s, and needs another query from %s: %s", reason, alterCommand(name, s.last), tableservice.Message(err))
	}
	if err != nil {
		return withRemedy(err, name, s)
	}
	if inherits && !d.canInherit(w.def) {
		return lossError(name, reason)
	}
	if len(d.Planned.Key) == 0 {
		buckets = 1
	}
	w.o.Log.Info("a view is rebuilt", "view", name, "because", reason)
	// Ending the rebuild of a staged view stops this worker.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tableservice.CallTimeout)
	defer cancel()
	next := replacement{table: t, base: editedView{table: s.view.table, def: w.def}, def: d, schema: schema, buckets: buckets}
	err = w.refills.replace(auth.WithoutSession(w.o.AsCreator(ctx, w.def.Creator)), next)
	if errors.Is(err, meta.ConfigConflict) {
		return errOtherOwner
	}
	return err
}
