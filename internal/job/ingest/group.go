package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// storeRecords stores records together if it can, and otherwise in consecutive groups. It holds the partitions whose records cannot
// be stored, and fails only if the whole ingestion cannot go on.
func (f *follower) storeRecords(ctx context.Context, all group) error {
	pending := []group{all}
	for len(pending) > 0 && !f.run.redefined && f.halted == nil {
		if err := ctx.Err(); err != nil {
			return err
		}
		g := f.withoutHeld(pending[0])
		pending = pending[1:]
		if len(g.records) == 0 {
			continue
		}
		var again []group
		err := supervisor.Guard(f.log, func() (err error) {
			again, err = f.storeGroup(ctx, g)
			return err
		})
		if err != nil {
			again, err = f.confine(ctx, g, err)
		}
		if err != nil {
			return err
		}
		pending = append(again, pending...)
	}
	return nil
}

func (f *follower) withoutHeld(g group) group {
	isHeld := func(record convert.Record) bool { return f.held[record.Partition] }
	if len(f.held) == 0 || !slices.ContainsFunc(g.records, isHeld) {
		return g
	}
	return group{records: slices.DeleteFunc(slices.Clone(g.records), isHeld)}
}

// confine finds whose failure an error of a group is. It returns the error if that is the whole ingestion's, and the groups of single
// partitions if only trying them can tell.
func (f *follower) confine(ctx context.Context, g group, cause error) (again []group, err error) {
	// The first records make the table together, and merged partitions wait for each other.
	if f.def.TableID == 0 || f.merged || ctx.Err() != nil {
		if blocked, ok := errors.AsType[*blockedError](cause); ok && blocked.by.Record != nil {
			cause = fmt.Errorf("%s: %w", storingPart(blocked.by.Record.Partition), cause)
		}
		return nil, cause
	}
	if err := f.check(ctx); err != nil {
		return nil, err
	}
	f.run.converter = f.run.newConverter(f.def.Truncation) // a panic may leave half a row behind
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
	f.hold(ctx, g.records[0].Partition, cause, nil)
	return nil, nil
}

// storeGroup returns the groups that are still to be stored in place of g.
func (f *follower) storeGroup(ctx context.Context, g group) (again []group, err error) {
	p, err := f.run.plan(ctx, g)
	if errors.Is(err, errRebuilding) && len(g.records) > 1 {
		// The records before the one that waits go on. After a restart the buckets may have them already, and the swap then waits
		// until the progress is past them.
		half := len(g.records) / 2
		return []group{{records: g.records[:half]}, {records: g.records[half:]}}, nil
	}
	if errors.Is(err, errRebuilding) && f.wasRejected(&g.records[0]) { // the buckets may be past it, and the swap would wait for it
		p, err = failing(errRejectedBefore), nil
	}
	if err == nil && p.truncation != nil {
		p, err = f.planTruncation(ctx, &g.records[0], *p.truncation)
	}
	if err != nil {
		return nil, err
	}
	if p.batch != nil {
		if err := f.worker.checkDefaults(p.batch.ChangedDefaults); err != nil {
			return nil, err
		}
		p = f.planFailures(g.records, p)
	}
	var commit func()
	if p.batch != nil {
		commit, err = f.withholdUnsafe(ctx, g.records, p)
		if err != nil {
			return nil, err
		}
		p = f.planFailures(g.records, p)
	}
	switch {
	case p.change != nil:
		return nil, f.run.redefine(ctx, p.change)
	case p.splitAt > 0:
		return []group{{records: g.records[:p.splitAt]}, {records: g.records[p.splitAt:]}}, nil
	}
	return f.storeBatch(ctx, g.records, p.table, p.batch, commit)
}

// withholdUnsafe takes the rows out of a plan's batch that fit, but must not be stored. Its result is the result of [run.checkEvents].
func (f *follower) withholdUnsafe(ctx context.Context, records []convert.Record, p plan) (commit func(), err error) {
	err = p.batch.Withhold(func(index int32) error {
		if f.wasRejected(&records[index]) {
			return errRejectedBefore
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return f.run.checkEvents(ctx, p.table, records, p.batch)
}

// planFailures replaces the plan of a batch if one of its failures may pause the ingestion, which stores all records before that one.
func (f *follower) planFailures(records []convert.Record, p plan) plan {
	failures := p.batch.Failures
	slices.SortFunc(failures, func(a, b convert.Failure) int { return cmp.Compare(a.Index, b.Index) })
	if len(failures) > 0 && f.def.pausesOnError() && len(records) > 1 {
		return isolating(failures[0].Index)
	}
	if pause := f.worker.pauseAt(records, failures); pause != nil {
		return plan{change: pause}
	}
	return p
}

// storeBatch holds the partitions that have a row for a bucket that fails. It then returns the records again, so that the others
// are counted alone; their buckets refuse what they have. Otherwise it calls commit.
func (f *follower) storeBatch(ctx context.Context, records []convert.Record, table *tablecatalog.Table, b *convert.Batch, commit func()) (again []group, err error) {
	// The errors come first. Once a bucket is past a record, that is never stored there, even if it fits when it is read again.
	if err := f.worker.reject(ctx, records, b.Failures); err != nil {
		return nil, err
	}
	outcomes, err := f.run.write(ctx, table, records, b, nil)
	if err != nil || ctx.Err() != nil {
		return nil, cmp.Or(err, ctx.Err())
	}
	for _, result := range outcomes {
		switch {
		case result.pause != nil:
			return nil, f.run.redefine(ctx, result.pause)
		case result.err != nil:
			cause := atBucket(table, result.sent.to, result.err)
			ready := f.bucketProbe(table, result.sent.to)
			for _, index := range result.sent.index {
				f.hold(ctx, records[index].Partition, cause, ready)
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
		f.advance(records, b)
		f.worker.job.Report(supervisor.Whole, nil)
	}
	return again, nil
}

// advance moves the progress past records that are durable.
func (f *follower) advance(records []convert.Record, b *convert.Batch) {
	var lastError string
	if len(b.Failures) > 0 {
		last := b.Failures[len(b.Failures)-1]
		lastError = f.worker.explain(&records[last.Index], last.Err)
	}
	f.worker.tracker.update(func(p *progress) {
		for i := range records {
			record := &records[i]
			beginsRun := i == 0 || records[i-1].Partition != record.Partition
			if beginsRun && f.merged && int(record.Partition) >= len(p.Starts) && p.position(record.Partition).Next == 0 {
				p.RepartitionedMs = record.Timestamp
				f.run.events.NoteRepartition(record.Timestamp)
			}
			if i+1 == len(records) || records[i+1].Partition != record.Partition {
				at := position{Next: record.Offset + 1, Last: record.Offset, Sum: checksum(record)}
				at.Transaction, at.SharesKeys = f.run.events.SharesKeysIn(record.Partition)
				*p.at(record.Partition) = at
			}
		}
		p.Records += int64(len(records)-len(b.Failures)) - b.Tombstones - b.CountFiltered() - b.Skipped
		p.Filtered += b.CountFiltered()
		p.Skipped += b.Skipped
		p.Unmatched += b.Unmatched
		f.worker.definitions.noteKeepingSettings(f.def, p)
		p.noteMigrations(records, b)
		p.noteFlattened(records, b)
		p.noteValues(b)
		if f.def.Format == protocol.FormatDebezium && len(b.Index) > 0 {
			p.DecimalTexts = f.numbers.Find(p.DecimalTexts, b.Rows)
		}
		p.KeyEvidence = f.run.keyEvidence
		p.Tombstones += b.Tombstones
		p.Errors += int64(len(b.Failures))
		p.LastError = cmp.Or(lastError, p.LastError)
	})
}

// noteValues counts the values of a stored batch that are not in their columns as the records had them.
func (p *progress) noteValues(b *convert.Batch) {
	p.addCaveats(b.Caveats...)
	p.ChangedDefaults = convert.MergeDefaults(p.ChangedDefaults, b.ChangedDefaults)
	p.Cut += b.Cut
	p.Rest += b.Rest.Records
	p.RestPaths = b.Rest.AddTo(p.RestPaths)
	p.Misfits = b.Rest.AddMisfitsTo(p.Misfits)
}
