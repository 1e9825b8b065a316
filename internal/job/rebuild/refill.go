package rebuild

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A refill is measured after each change of the metadata, and at these intervals. Writes are paused until an ingestion's has caught up.
const (
	refillPoll = 50 * time.Millisecond
	ownedPoll  = time.Second
)

// AllowLossHint ends the reasons that Refill.AllowLoss overrides.
const AllowLossHint = "use 'tidemark table rebuild', which needs no topic, or accept the loss with --allow-loss"

// refiller waits for a job to fill the staged table. Unless the job owns it, it meanwhile makes sure that the old table has nothing else.
type refiller struct {
	attempt *attempt
	filler  Filler
	// checked has for each bucket the offset below which every batch is the ingestion's.
	checked map[bucket]int64
	seen    SourceEnds
	// checkedEarlier is set once checkBeforeFilling has passed, and checkedValues once checkValues has.
	checkedEarlier, checkedValues bool
	done                          atomic.Int64
}

func newRefiller(a *attempt) *refiller {
	return &refiller{attempt: a, filler: a.service.fillers[a.record.Refill.By], checked: map[bucket]int64{}, seen: SourceEnds{}}
}

func (r *refiller) progress() int64 { return r.done.Load() }

// measure begins the refill if nobody has.
func (r *refiller) measure(ctx context.Context) (RefillProgress, error) {
	a := r.attempt
	p, err := r.filler.RefillProgress(*a.record.Refill, a.staged, r.seen)
	if err == nil && p.NeedsBegin {
		err = r.filler.BeginRefill(ctx, *a.record.Refill, a.staged)
	}
	return p, err
}

// await returns once the refill has as much as its source had at the call or, if exact is set, all that it has.
func (r *refiller) await(ctx context.Context, exact bool) (p RefillProgress, err error) {
	a := r.attempt
	poll := refillPoll
	if a.record.Refill.isOwnedByJob() {
		poll = ownedPoll
	}
	target := int64(-1)
	err = jobs.Await(ctx, a.o.Meta, backoff.Every(poll), func() (isDone bool, err error) {
		if a.service.stagedOf(a.record) == nil {
			return false, fmt.Errorf("table %q %w", a.staged.Name, tablecatalog.ErrNotFound)
		}
		if p, err = r.measure(ctx); err != nil {
			return false, err
		}
		r.done.Store(max(r.done.Load(), p.Done))
		a.total.Store(p.Done + p.Behind)
		a.wait(p.Failure)
		if target < 0 {
			target = p.Done + p.Behind
		}
		return p.Behind == 0 || (p.Done >= target && !exact), nil
	})
	return p, err
}

func (r *refiller) catchUp(ctx context.Context) error {
	a := r.attempt
	if a.record.Refill.isOwnedByJob() {
		_, err := r.await(ctx, true)
		return err
	}
	p, err := r.measure(ctx)
	if err != nil {
		return err
	}
	if err := r.checkBeforeFilling(ctx, p.Sources); err != nil {
		return err
	}
	for range 2 { // the first time may take long
		ends, err := a.ends(ctx)
		if err != nil {
			return err
		}
		if err := r.checkWriters(ctx, ends, p.Sources); err != nil {
			return err
		}
		if err := a.service.ReadSourceEnds(ctx, a.old.ID, r.seen); err != nil {
			return err
		}
		if p, err = r.await(ctx, false); err != nil {
			return err
		}
	}
	if !r.checkedValues {
		if err := r.checkValues(ctx, p); err != nil {
			return err
		}
		r.checkedValues = true
	}
	return nil
}

func (r *refiller) finish(ctx context.Context, sealed *sealedTable, swap *tablecatalog.Change) error {
	a := r.attempt
	if a.record.Refill.isOwnedByJob() {
		rows, err := a.stagedRows(ctx) // for the record of the rebuild
		if err != nil {
			return err
		}
		r.done.Store(rows)
		return r.filler.HandOver(ctx, *a.record.Refill, a.staged, r.seen, swap)
	}
	if err := a.o.CatchUp(ctx); err != nil {
		return err
	}
	r.seen.add(sealed.sources...)
	p, err := r.await(ctx, true)
	if err != nil {
		return err
	}
	if err := r.checkWriters(ctx, sealed.ends, p.Sources); err != nil {
		return err
	}
	if err := r.filler.HandOver(ctx, *a.record.Refill, a.staged, r.seen, swap); err != nil {
		return err
	}
	return r.checkCount(ctx)
}

// copiedFrom returns the tables whose rows earlier rebuilds have copied into a table, and whether some of them are gone.
func (s *Service) copiedFrom(t *tablecatalog.Table) (tables []*tablecatalog.Table, someGone bool) {
	for _, p := range slices.Backward(t.Lifecycle.Predecessors) {
		if p.Source == 0 { // its successor was filled from a topic
			break
		}
		if earlier, err := s.o.Catalog.ByID(meta.TableID(p.ID)); err == nil {
			tables = append(tables, earlier)
		} else {
			someGone = true
		}
	}
	return tables, someGone
}

// refillNotes says what the checks of a refill cannot see.
func (s *Service) refillNotes(old *tablecatalog.Table, refill *Refill) []string {
	if refill == nil || refill.isOwnedByJob() {
		return nil
	}
	notes := []string{"Columns that were dropped before release 0.12.0 may come back if the records have them, unless --exclude names them. " +
		"The times of rows may be rounded up."}
	if refill.AllowLoss {
		notes = append(notes, "Rows that were corrected, deleted, trimmed or purged come back as the topic has them.")
	}
	if refill.Filters && !refill.AllowLoss {
		notes = append(notes, "This rebuild may leave rows out, so it does not stop if the new table has fewer rows or values than the old one.")
	}
	if (refill.AllowLoss || refill.Filters || refill.ChoosesFields) && s.o.Meta.View().Level() < meta.LevelRelease0120 {
		notes = append(notes, "Fields have the names that they have in the records. "+
			"A column that was renamed only in the table is null in the new one, unless --column names its field.")
	}
	if _, someGone := s.copiedFrom(old); someGone && !refill.AllowLoss {
		notes = append(notes, "If a release before 0.8.0 has rebuilt the table, what other writers had changed until then cannot be recognised, and is lost.")
	}
	return notes
}

// checkBeforeFilling looks for rows that would merge, and for other writers in the tables that the old one was copied from.
func (r *refiller) checkBeforeFilling(ctx context.Context, own []uint64) error {
	a := r.attempt
	if a.record.Refill.AllowLoss || r.checkedEarlier {
		return nil
	}
	if !a.record.Refill.Filters {
		if stop := a.service.findRefillMerges(ctx, a.old, a.plan); stop != nil {
			return stop
		}
	}
	earlier, _ := a.service.copiedFrom(a.old)
	for _, t := range earlier {
		ends, err := a.endsOf(ctx, t.ID)
		if err == nil {
			err = r.checkTable(ctx, t, nil, ends, own)
		}
		if err != nil {
			return err
		}
	}
	r.checkedEarlier = true
	return nil
}

// checkWriters stops the rebuild at a change that the ingestion has not made. It searches the log first, which can name the row, and
// shows the writers that earlier releases did not remember.
func (r *refiller) checkWriters(ctx context.Context, ends map[bucket]int64, own []uint64) error {
	if r.attempt.record.Refill.AllowLoss {
		return nil
	}
	if err := r.checkTable(ctx, r.attempt.old, r.checked, ends, own); err != nil {
		return err
	}
	r.checked = ends
	return r.attempt.service.checkUnedited(ctx, r.attempt.old.ID)
}

func (r *refiller) checkTable(ctx context.Context, t *tablecatalog.Table, starts, ends map[bucket]int64, own []uint64) error {
	own = append(slices.Clone(own), tablecatalog.ExpirySource(t.ID))
	for _, p := range r.attempt.old.Lifecycle.Predecessors {
		own = append(own, p.Source, p.RetractionSource)
	}
	return eachRange(ctx, starts, ends, func(ctx context.Context, b bucket, from, end int64) error {
		return r.checkBucket(ctx, t, b, from, end, own)
	})
}

func (r *refiller) checkBucket(ctx context.Context, t *tablecatalog.Table, b bucket, from, end int64, own []uint64) error {
	return r.attempt.service.scanSources(ctx, t, b, from, &end, func(rows arrow.RecordBatch, info protocol.Batch) error {
		if rows.NumRows() == 0 || (info.Source != 0 && slices.Contains(own, info.Source)) {
			return nil
		}
		return stopForEdit(tablecatalog.Written, b.nameRows(t, rows, info.BaseOffset)(0))
	})
}

// checkCount stops the rebuild if the staged table has fewer rows than the records that it is ahead by could have deleted.
func (r *refiller) checkCount(ctx context.Context) error {
	a := r.attempt
	if a.record.Refill.AllowLoss || a.record.Refill.Filters {
		return nil
	}
	want, err := a.service.countRows(ctx, a.old)
	if err != nil {
		return err
	}
	got, err := a.stagedRows(ctx)
	if err != nil || got >= want {
		return err
	}
	p, err := r.measure(ctx)
	switch {
	case err != nil:
		return err
	case a.staged.Keyed() && got+p.Ahead >= want:
		return nil
	case a.staged.Keyed() && a.worker.pauses < maxRestarts: // the refill may be further than it has saved
		return tableservice.Errorf(tableservice.Aborted, "the new table has %d rows and the old one %d", got, want)
	}
	return &StopError{Reason: fmt.Sprintf("the topic gives %d rows, and the table has %d; %s", got, want, AllowLossHint)}
}
