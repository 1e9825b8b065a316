package ingest

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
)

// group is records that are converted and written at once. Those of a partition are in their order.
type group struct {
	records []convert.Record
	// changes, unless nil, is what they say for the table's schema with the id schemaID.
	changes  *convert.Changes
	schemaID int16
}

// plan says what to do with a group. One of batch, splitAt and change is set.
type plan struct {
	// batch is to be stored in table, which is nil if it has no rows.
	batch *convert.Batch
	table *tablecatalog.Table
	// splitAt is the number of records that are to be stored first, and apart from the others.
	splitAt int
	// change is to be made to the definition. The next worker reads the records again.
	change func(*definition)
}

// inHalves takes two or more records.
func inHalves(records []convert.Record) plan { return plan{splitAt: len(records) / 2} }

// isolating is a step towards a group of only the record at an index.
func isolating(index int32) plan { return plan{splitAt: max(int(index), 1)} }

// failing is the plan for a single record that does not fit.
func failing(reason error) plan {
	return plan{batch: &convert.Batch{Failures: []convert.Failure{{Err: reason}}}}
}

// storeRecords stores records together if it can, and otherwise in consecutive groups. It holds the partitions whose records cannot
// be stored, and fails only if the whole ingestion cannot go on.
func (r *run) storeRecords(ctx context.Context, all group) error {
	pending := []group{all}
	for len(pending) > 0 && !r.redefined && r.halted == nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		g := r.withoutHeld(pending[0])
		pending = pending[1:]
		if len(g.records) == 0 {
			continue
		}
		var again []group
		err := supervisor.Guard(r.log, func() (err error) {
			again, err = r.storeGroup(ctx, g)
			return err
		})
		if err != nil {
			again, err = r.confine(ctx, g, err)
		}
		if err != nil {
			return err
		}
		pending = append(again, pending...)
	}
	return nil
}

func (r *run) withoutHeld(g group) group {
	isHeld := func(record convert.Record) bool { return r.held[record.Partition] }
	if len(r.held) == 0 || !slices.ContainsFunc(g.records, isHeld) {
		return g
	}
	return group{records: slices.DeleteFunc(slices.Clone(g.records), isHeld)}
}

// confine finds whose failure an error of a group is. It returns the error if that is the whole ingestion's, and the groups of single
// partitions if only trying them can tell.
func (r *run) confine(ctx context.Context, g group, cause error) (again []group, err error) {
	// The first records make the table together, and merged partitions wait for each other.
	if r.def.TableID == 0 || r.merged || ctx.Err() != nil {
		return nil, cause
	}
	if err := r.check(ctx); err != nil {
		return nil, err
	}
	r.converter = r.newConverter(r.def.Truncation) // a panic may leave half a row behind
	indexOf := map[int32]int{}
	for _, record := range g.records {
		at, known := indexOf[record.Partition]
		if !known {
			at = len(again)
			indexOf[record.Partition] = at
			again = append(again, group{})
		}
		again[at].records = append(again[at].records, record)
	}
	if len(again) > 1 {
		return again, nil
	}
	r.hold(ctx, g.records[0].Partition, cause, nil)
	return nil, nil
}

// storeGroup returns the groups that are still to be stored in place of g.
func (r *run) storeGroup(ctx context.Context, g group) (again []group, err error) {
	p, err := r.plan(ctx, g)
	if err != nil {
		return nil, err
	}
	var commit func()
	if p.batch != nil {
		commit, err = r.withholdUnsafe(ctx, g.records, p)
		if err != nil {
			return nil, err
		}
		p = r.planFailures(g.records, p)
	}
	switch {
	case p.change != nil:
		return nil, r.redefine(ctx, p.change)
	case p.splitAt > 0:
		return []group{{records: g.records[:p.splitAt]}, {records: g.records[p.splitAt:]}}, nil
	}
	return r.storeBatch(ctx, g.records, p.table, p.batch, commit)
}

// withholdUnsafe takes the rows out of a plan's batch that fit, but must not be stored. Its result is that of [run.checkEvents].
func (r *run) withholdUnsafe(ctx context.Context, records []convert.Record, p plan) (commit func(), err error) {
	err = withhold(p.batch, func(index int32) error {
		record := &records[index]
		if r.readers[record.Partition].rejected[record.Offset] {
			return errRejectedBefore
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return r.checkEvents(ctx, p.table, records, p.batch)
}

// plan decides what to do with a group.
func (r *run) plan(ctx context.Context, g group) (plan, error) {
	p, err := r.convert(ctx, g)
	switch {
	case errors.Is(err, convert.ErrSplit) && len(g.records) > 1:
		return inHalves(g.records), nil
	case err != nil || p.batch == nil:
		return p, err
	}
	return r.planFailures(g.records, p), nil
}

// withhold turns the rows of a batch into failures where veto has a reason against their record.
func withhold(b *convert.Batch, veto func(index int32) error) error {
	reasons := map[int32]error{}
	for _, index := range b.Index {
		if reason := veto(index); reason != nil && reasons[index] == nil {
			reasons[index] = reason
			b.Failures = append(b.Failures, convert.Failure{Index: index, Err: reason})
		}
	}
	return dropRows(b, func(index int32) bool { return reasons[index] != nil })
}

// dropRows takes the rows of some records out of a batch.
func dropRows(b *convert.Batch, drops func(index int32) bool) error {
	if !slices.ContainsFunc(b.Index, drops) {
		return nil
	}
	var positions []int32
	for at, index := range b.Index {
		if !drops(index) {
			positions = append(positions, int32(at))
		}
	}
	kept, err := bucketRows{rows: b.Rows, index: b.Index}.take(positions)
	b.Rows = kept.rows
	b.Index = kept.index
	return err
}

// convert plans to store records, after creating or changing the table for them.
func (r *run) convert(ctx context.Context, g group) (plan, error) {
	if r.def.TableID == 0 {
		return r.bind(ctx, g.records)
	}
	table, err := r.table()
	if err != nil {
		return plan{}, err
	}
	changes := g.changes
	if changes == nil || g.schemaID != table.Newest().ID {
		changes, err = r.converter.Decode(ctx, g.records, table.Newest().Schema)
		if err != nil {
			return plan{}, err
		}
	}
	if event, found := r.newTruncation(g.records, changes); found {
		return r.planTruncation(ctx, g.records, event)
	}
	if p, err := r.planKeyChange(ctx, table, g.records, changes); err != nil || p.splitAt > 0 || p.batch != nil {
		return p, err
	}
	return r.fit(ctx, table, g.records, changes)
}

// planFailures replaces the plan of a batch if one of its failures may pause the ingestion, which stores all records before that one.
func (r *run) planFailures(records []convert.Record, p plan) plan {
	failures := p.batch.Failures
	slices.SortFunc(failures, func(a, b convert.Failure) int { return cmp.Compare(a.Index, b.Index) })
	if len(failures) > 0 && r.def.pausesOnError() && len(records) > 1 {
		return isolating(failures[0].Index)
	}
	if pause := r.worker.pauseAt(records, failures); pause != nil {
		return plan{change: pause}
	}
	return p
}

// storeBatch holds the partitions that have a row for a bucket that fails. It then returns the records again, so that the others
// are counted alone; their buckets refuse what they have. Otherwise it calls commit.
func (r *run) storeBatch(ctx context.Context, records []convert.Record, table *tablecatalog.Table, b *convert.Batch, commit func()) (again []group, err error) {
	// The errors come first. Once a bucket is past a record, that is never stored there, even if it fits when it is read again.
	if err := r.worker.reject(ctx, records, b.Failures); err != nil {
		return nil, err
	}
	outcomes, err := r.write(ctx, table, records, b, nil)
	if err != nil || ctx.Err() != nil {
		return nil, cmp.Or(err, ctx.Err())
	}
	for _, result := range outcomes {
		switch {
		case result.pause != nil:
			return nil, r.redefine(ctx, result.pause)
		case result.err != nil:
			cause := atBucket(table, result.sent.to, result.err)
			ready := r.bucketProbe(table, result.sent.to)
			for _, index := range result.sent.index {
				r.hold(ctx, records[index].Partition, cause, ready)
			}
			again = []group{{records: records}}
		}
		b.Failures = append(b.Failures, result.refused...)
	}
	// Several buckets can refuse rows of one record.
	slices.SortFunc(b.Failures, func(a, b convert.Failure) int { return cmp.Compare(a.Index, b.Index) })
	b.Failures = slices.CompactFunc(b.Failures, func(a, b convert.Failure) bool { return a.Index == b.Index })
	if again == nil {
		commit()
		r.advance(records, b)
		r.worker.job.Report(supervisor.Whole, nil)
	}
	return again, nil
}

// advance moves the progress past records that are durable.
func (r *run) advance(records []convert.Record, b *convert.Batch) {
	r.worker.tracker.update(func(p *progress) {
		for i := range records {
			record := &records[i]
			if i+1 == len(records) || records[i+1].Partition != record.Partition {
				*p.at(record.Partition) = position{Next: record.Offset + 1, Last: record.Offset, Sum: checksum(record)}
				r.history.shared.mark(record.Partition, p.at(record.Partition))
			}
		}
		p.Records += int64(len(records)-len(b.Failures)) - b.Tombstones - b.CountFiltered() - b.Skipped
		p.Filtered += b.CountFiltered()
		p.Skipped += b.Skipped
		p.Unmatched += b.Unmatched
		p.noteMigrations(records, b)
		p.Tombstones += b.Tombstones
		p.Cut += b.Cut
		p.Rest += b.Rest.Records
		p.RestPaths = b.Rest.AddTo(p.RestPaths)
		p.Misfits = b.Rest.AddMisfitsTo(p.Misfits)
		p.Errors += int64(len(b.Failures))
		if len(b.Failures) > 0 {
			last := b.Failures[len(b.Failures)-1]
			p.LastError = explain(&records[last.Index], last.Err)
		}
	})
}
