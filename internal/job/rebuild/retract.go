package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The consumers of a changelog go on in the new table's, so that needs a delete for each row that the rebuild leaves out. The old
// table's keys are sent to the staged one as retractions, which its buckets log only for keys without a row. That may be repeated at
// any time, so the positions are not stored.

// retractions says how far the keys of the old table have been sent to a staged one.
type retractions struct {
	staged meta.TableID
	// next has the offset in the changelog of each bucket whose current rows have been sent.
	next map[bucket]int64
}

// retracts reports whether the rebuild may leave out rows whose keys the new table can have.
func (a *attempt) retracts() bool {
	refill := a.record.Refill
	leavesOut := a.plan.where != nil || (refill != nil && (refill.Filters || refill.AllowLoss))
	return leavesOut && a.plan.keepsRecordKeys
}

// retractBeforePause sends most keys. Consumers may ignore a delete that is older than the row's last change, and a time after the
// last pass would raise those of the changes that are still to be copied. So it ends at that pass, and takes its time.
func (a *attempt) retractBeforePause(ctx context.Context) error {
	ms := cmp.Or(a.copiedMs, a.o.Now().UnixMilli())
	ends, err := a.offsetsAt(ctx, ms)
	if err != nil {
		return err
	}
	return a.retract(ctx, ends, ms)
}

// retract sends the keys that the old table has had up to the ends of its buckets, with a commit time unless that is 0.
func (a *attempt) retract(ctx context.Context, ends map[bucket]int64, commitMs int64) error {
	sent := &a.worker.retractions
	if sent.staged != a.staged.ID {
		*sent = retractions{staged: a.staged.ID, next: map[bucket]int64{}}
	}
	for b, end := range ends {
		next, hasBegun := sent.next[b]
		if next >= end {
			continue
		}
		ticket := b.rangeTicket(a.old, next, end)
		if !hasBegun {
			ticket = b.ticket(a.old)
			ticket.Snapshot = true
		}
		err := a.retractScanned(ctx, b, ticket, commitMs)
		switch {
		case err == nil: // current rows are at least as new as the end
			sent.next[b] = end
		case tableservice.KindOf(err) == tableservice.OutOfRange:
			delete(sent.next, b)
			return fmt.Errorf("%s: %w", b, err)
		case !a.service.isGone(ctx, b, err):
			return fmt.Errorf("%s: %w", b, err)
		}
	}
	return nil
}

func (a *attempt) retractScanned(ctx context.Context, b bucket, ticket flightrpc.Scan, commitMs int64) error {
	key := a.old.Options.PrimaryKey
	schema := a.staged.Newest().Schema
	toKeys, err := a.plan.newTransform(a.old.Newest().Schema, arrowcast.Subset(schema, arrow.NewSchema(nil, nil), key...))
	if err != nil {
		return err
	}
	ticket.Columns = slices.Compact(slices.Sorted(slices.Values(slices.Concat(key, a.plan.where.columns()))))
	return a.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
		rows, err := a.plan.where.mayLeaveOut(ctx, rows, info.Changes)
		if err != nil {
			return err
		}
		parts, err := toKeys.apply(rows, b.nameRows(a.old, rows, 0))
		for _, keys := range parts {
			first := origin{from: &b, commitMs: commitMs}
			rows := numberedRows{rows: arrowcast.Pad(keys, schema), origins: appendOrigins(nil, first, keys.NumRows()), deletes: true, retracts: true}
			if err := a.write(ctx, rows); err != nil {
				return err
			}
		}
		return err
	})
}

// mayLeaveOut returns the rows that do not match, or all if there is no condition. Of a changelog it takes the new rows.
func (f *rowFilter) mayLeaveOut(ctx context.Context, rows arrow.RecordBatch, changes []byte) (_ arrow.RecordBatch, err error) {
	var matching, others []int32
	if f != nil && rows.NumRows() > 0 {
		matching, err = f.predicate.Select(ctx, rows)
		if err != nil {
			return nil, err
		}
	}
	for _, row := range sequence(int(rows.NumRows())) {
		_, matches := slices.BinarySearch(matching, row)
		isRemoved := len(changes) > 0 && (changes[row] == arrowbatch.Delete || changes[row] == arrowbatch.UpdateBefore)
		if !matches && !isRemoved {
			others = append(others, row)
		}
	}
	return take(rows, others)
}

// hasRecordKeysOf reports whether each row has the same key in the new table's changelog topic as in that of an old table.
func (p *plan) hasRecordKeysOf(old *arrow.Schema, key []string) bool {
	isChanged := func(name string) bool {
		if !slices.Equal(p.inputs[name], []string{name}) {
			return true
		}
		from, to := old.Field(old.FieldIndices(name)[0]).Type, p.schema.Field(p.schema.FieldIndices(name)[0]).Type
		areIntegers := arrow.IsInteger(from.ID()) && arrow.IsSignedInteger(to.ID())
		isWider := areIntegers && from.(arrow.FixedWidthDataType).BitWidth() < to.(arrow.FixedWidthDataType).BitWidth()
		return !isWider && !arrow.TypeEqual(from, to)
	}
	return len(key) > 0 && slices.Equal(key, p.options.PrimaryKey) && !slices.ContainsFunc(key, isChanged)
}
