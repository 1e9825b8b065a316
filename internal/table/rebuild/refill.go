package rebuild

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/placement/jobapi"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const refillPoll = 50 * time.Millisecond

// Refill makes a rebuild take its rows from an ingestion's topic, a capture's source or a view's query, rather than from the old table. It is stored
// with the rebuild.
type Refill struct {
	// Capture is the name of one. It needs meta.LevelRelease060, and the other fields are then unused.
	Capture string `json:"capture,omitempty"`
	// View says that the table is a view. That needs the same level.
	View      bool   `json:"view,omitempty"`
	Ingestion string `json:"ingestion"`
	// Settings belong to [Ingestions] or [Views].
	Settings json.RawMessage `json:"settings"`
	// AllowLoss swaps although the new table may lack rows or writes that the old one has.
	AllowLoss bool `json:"allow_loss,omitempty"`
	// Filters says that the new settings may leave out records which the old ones stored.
	Filters bool `json:"filters,omitempty"`
	// ChoosesFields says that the new settings may fill other fields than the old ones did.
	ChoosesFields bool `json:"chooses_fields,omitempty"`
}

// RefillProgress compares a refill with the ingestion that it is to replace, by their saved offsets.
type RefillProgress struct {
	// Done counts the offsets that the refill has read, Behind those that only the ingestion has, and Ahead those that only the refill has.
	Done, Behind, Ahead int64
	// Sources are those under which the ingestion has written to the old table.
	Sources []uint64
	// Failure says why the refill makes no progress.
	Failure string
	// State is set by a capture whose Failure does not pass by itself. It is that of the rebuild as a job.
	State jobapi.State
}

// AllowLossHint ends the reasons that Refill.AllowLoss overrides.
const AllowLossHint = "use 'tidemark table rebuild', which needs no topic, or accept the loss with --allow-loss"

// refiller waits for a second ingestion to fill the staged table, and meanwhile makes sure that the old table has nothing else.
type refiller struct {
	attempt *attempt
	// checked has for each bucket the offset below which every batch is the ingestion's.
	checked map[bucket]int64
	// checkedEarlier is set once checkBeforeFilling has passed, and checkedValues once checkValues has.
	checkedEarlier, checkedValues bool
	done                          atomic.Int64
}

func newRefiller(a *attempt) *refiller { return &refiller{attempt: a, checked: map[bucket]int64{}} }

func (r *refiller) progress() int64 { return r.done.Load() }

// await returns once the refill has read as many offsets as the ingestion had at the call or, if exact is set, all that it has.
func (r *refiller) await(ctx context.Context, exact bool) (RefillProgress, error) {
	a := r.attempt
	for target := int64(-1); ; {
		if a.service.stagedOf(a.record) == nil {
			return RefillProgress{}, fmt.Errorf("table %q %w", a.staged.Name, tablecatalog.ErrNotFound)
		}
		p, err := a.service.ingestions.Refill(ctx, *a.record.Refill, a.staged)
		if err != nil {
			return p, err
		}
		r.done.Store(p.Done)
		a.total.Store(p.Done + p.Behind)
		a.wait(p.Failure)
		if target < 0 {
			target = p.Done + p.Behind
		}
		if p.Behind == 0 || (p.Done >= target && !exact) {
			return p, nil
		}
		if !a.worker.job.Wait(ctx, refillPoll, nil) {
			return p, ctx.Err()
		}
	}
}

func (r *refiller) catchUp(ctx context.Context) error {
	a := r.attempt
	p, err := a.service.ingestions.Refill(ctx, *a.record.Refill, a.staged)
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
	if err := a.service.catchUp(ctx); err != nil {
		return err
	}
	p, err := r.await(ctx, true)
	if err != nil {
		return err
	}
	if err := r.checkWriters(ctx, sealed.ends, p.Sources); err != nil {
		return err
	}
	if err := a.service.ingestions.HandOver(ctx, *a.record.Refill, a.staged, swap); err != nil {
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
	if refill == nil || refill.isByJob() {
		return nil
	}
	var notes []string
	if refill.AllowLoss || refill.Filters || refill.ChoosesFields {
		notes = append(notes, "Fields have the names that they have in the records. "+
			"A column that was renamed only in the table is null in the new one, unless --column names its field.")
	}
	if _, someGone := s.copiedFrom(old); someGone && !refill.AllowLoss {
		notes = append(notes, "What other writers changed before an earlier rebuild cannot be recognised any more, and is not in the new table.")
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

// checkWriters stops the rebuild at a batch that the ingestion has not written. Rows that only the lake has do not show their
// writer, and are left to checkCount.
func (r *refiller) checkWriters(ctx context.Context, ends map[bucket]int64, own []uint64) error {
	if r.attempt.record.Refill.AllowLoss {
		return nil
	}
	if err := r.checkTable(ctx, r.attempt.old, r.checked, ends, own); err != nil {
		return err
	}
	r.checked = ends
	return nil
}

func (r *refiller) checkTable(ctx context.Context, t *tablecatalog.Table, starts, ends map[bucket]int64, own []uint64) error {
	own = slices.Clone(own)
	for _, p := range r.attempt.old.Lifecycle.Predecessors {
		own = append(own, p.Source, p.RetractionSource)
	}
	calls, scanning := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentBuckets)
	for b, end := range ends {
		if from := starts[b]; from < end {
			calls.Go(func() error { return r.checkBucket(scanning, t, b, from, end, own) })
		}
	}
	return calls.Wait()
}

func (r *refiller) checkBucket(ctx context.Context, t *tablecatalog.Table, b bucket, from, end int64, own []uint64) error {
	a := r.attempt
	start, err := a.o.Tables.LogStart(ctx, b.id)
	if err == nil && max(from, start) < end {
		ticket := b.ticket(t)
		ticket.Selection = protocol.Selection{Offset: new(max(from, start)), To: &end, Columns: t.Options.PrimaryKey}
		ticket.Merge = false
		ticket.MarkSource = true
		if !t.Keyed() {
			ticket.Columns = []string{t.Newest().Schema.Field(0).Name}
		}
		err = a.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
			if rows.NumRows() == 0 || (info.Source != 0 && slices.Contains(own, info.Source)) {
				return nil
			}
			return &StopError{
				Reason:   "another writer has changed the table, and the topic does not have that; " + AllowLossHint,
				Findings: []string{b.nameRows(t, rows, info.BaseOffset)(0)},
			}
		})
	}
	if a.service.isGone(ctx, b, err) {
		return nil
	}
	return err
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
	p, err := a.service.ingestions.Refill(ctx, *a.record.Refill, a.staged)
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
