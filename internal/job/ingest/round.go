package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/replay"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// round is chunks that are stored together.
type round struct {
	chunks []chunk
	// whole has the records of all chunks, if they were decoded ahead.
	whole group
}

// decodeRound changes nothing, so it may run beside the storing of an earlier round. What it cannot decode is left to storeRound,
// which also reports the error.
func (f *follower) decodeRound(ctx context.Context, chunks []chunk) *round {
	next := &round{chunks: chunks}
	table, err := f.run.table()
	if f.def.TableID == 0 || err != nil || slices.ContainsFunc(chunks, chunk.isGap) {
		return next
	}
	err = supervisor.Guard(f.log, func() error {
		records := recordsOf(chunks)
		f.ahead.SetFormerNames(f.worker.fixedNames(table))
		changes, err := f.ahead.Decode(ctx, records, table.Newest().Schema)
		if err == nil {
			next.whole = group{records: records, changes: changes, schemaID: table.Newest().ID}
		}
		return err
	})
	if err != nil { // a panic may leave half a row behind
		f.ahead = f.run.newConverter(f.def.Truncation)
	}
	return next
}

// recordsOf takes chunks that are no gaps.
func recordsOf(chunks []chunk) []convert.Record {
	count := 0
	for _, c := range chunks {
		count += c.count()
	}
	records := make([]convert.Record, 0, count)
	for _, c := range chunks {
		records = append(records, c.merged...)
		if c.rows != nil {
			records = convert.AppendRecords(records, c.rows)
		}
	}
	return records
}

// releaseRound frees the memory of a round, which may be nil.
func (f *follower) releaseRound(done *round) {
	if done == nil {
		return
	}
	for i := range done.chunks {
		f.run.budget.release(&done.chunks[i].bytes)
	}
	*done = round{}
}

// storeRound stores the records of a round, and moves the progress past them.
func (f *follower) storeRound(ctx context.Context, current *round) error {
	end, err := f.beginRound(ctx)
	if err != nil {
		return err
	}
	defer end()
	// The worker is replaced a moment after a change of the definition. Records that have arrived since belong to the next one.
	stored, _ := f.o.Meta.View().Get(f.def.key())
	if stored.Version != f.def.Version {
		f.run.redefined = true
		return nil
	}
	clear(f.held)
	chunks := slices.DeleteFunc(slices.Clone(current.chunks), f.isVoid)
	if current.whole.changes != nil && len(chunks) == len(current.chunks) {
		err = f.storeRecords(ctx, current.whole)
	} else {
		err = f.storeChunks(ctx, chunks)
	}
	if err = cmp.Or(err, f.halted); err != nil || f.run.redefined {
		return err
	}
	// A chunk can end after its last record, as with the marker of a transaction.
	for _, c := range slices.DeleteFunc(chunks, f.isVoid) {
		f.worker.tracker.update(func(p *progress) { p.at(c.from.partition).Next = c.next })
		f.worker.job.Report(storingPart(c.from.partition), nil)
	}
	return nil
}

// storeChunks stores records and reports gaps, in their order.
func (f *follower) storeChunks(ctx context.Context, chunks []chunk) error {
	for {
		gap := slices.IndexFunc(chunks, chunk.isGap)
		if gap < 0 {
			return f.storeRecords(ctx, group{records: recordsOf(chunks)})
		}
		err := f.storeRecords(ctx, group{records: recordsOf(chunks[:gap])})
		if err != nil || f.run.redefined || f.halted != nil {
			return err
		}
		f.reportGap(ctx, chunks[gap])
		chunks = chunks[gap+1:]
	}
}

// reportGap stores a row for the gap in the errors table, or holds its partition.
func (f *follower) reportGap(ctx context.Context, c chunk) {
	if f.isVoid(c) {
		return
	}
	partition := c.from.partition
	records := []convert.Record{replay.WithoutContent(partition, c.gap.first)}
	failures := []convert.Failure{{Err: c.gap.reason}}
	f.log.Warn("an ingestion has missed records", "partition", partition, "error", c.gap.reason)
	var err error
	if pause := f.worker.pauseAt(records, failures); pause != nil {
		err = f.run.redefine(ctx, pause)
	} else {
		err = f.worker.reject(ctx, records, failures)
	}
	if err != nil {
		f.hold(ctx, partition, err, nil)
	}
	if err != nil || f.run.redefined {
		return
	}
	f.worker.tracker.update(func(p *progress) {
		p.LastError = explain(&records[0], c.gap.reason)
		if c.gap.skipped {
			p.at(partition).Next = c.next
			p.Errors++
		} else {
			*p.at(partition) = position{Next: c.next}
			p.Missed += c.next - c.gap.first
		}
	})
}

func explain(record *convert.Record, err error) string {
	return supervisor.Shorten(fmt.Sprintf("partition %d, offset %d: %v", record.Partition, record.Offset, err))
}

// explain is for a reason that is stored or logged. It quotes no value if that could be of an excluded or dropped field.
func (w *worker) explain(record *convert.Record, err error) string {
	return w.def.explain(record, err, w.presentNames().Dropped())
}

func (d *definition) explain(record *convert.Record, err error, dropped [][]string) string {
	if len(d.Exclude) > 0 || mayHaveDropped(record, dropped) {
		err = errors.New(convert.RedactReason(err.Error(), convert.Record{}))
	}
	return explain(record, err)
}

// beginRound waits while a rebuild pauses the writes to the table. The next pause waits for the call of end.
func (f *follower) beginRound(ctx context.Context) (end func(), err error) {
	if f.def.TableID == 0 {
		return func() {}, nil
	}
	return f.o.Tables.Writes.BeginWrite(ctx, f.def.TableID)
}
