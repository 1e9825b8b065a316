package ingest

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/ingest/reason"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// concurrentBuckets is high, because each write mostly waits for the object store.
const concurrentBuckets = 256

// write is the rows of some records on their way to a table.
type write struct {
	run     *run
	table   *tablecatalog.Table
	records []convert.Record
	batch   *convert.Batch
	// index has the record of each row, in ascending order.
	index []int32
	// times is the result of [run.commitTimes].
	times []int64
	// unread is nil unless the rows are replayed. It returns their UnchangedSince for a bucket.
	unread func(routing.Target) *int64

	mu      sync.Mutex
	checked map[arrowbatch.SourceRange]bool // positions of buckets that the topic was found to match
}

// outcome is what became of the rows for one bucket.
type outcome struct {
	sent bucketRows
	// refused has the rows that the bucket did not take. They are in the errors table.
	refused []convert.Failure
	// pause is set if the write stopped at a row that pauses the ingestion.
	pause func(*definition)
	err   error
}

// write stores a batch in all its buckets, whatever happens in any of them. unread is nil unless the records are replayed.
func (r *run) write(ctx context.Context, table *tablecatalog.Table, records []convert.Record, b *convert.Batch, unread func(routing.Target) *int64) ([]outcome, error) {
	b, err := r.markDeletes(ctx, table, records, b)
	if err != nil || len(b.Index) == 0 {
		return nil, err
	}
	routed, err := route(b, records, table.Options, r.def.Buckets)
	if err != nil {
		return nil, err
	}
	w := &write{run: r, table: table, records: records, batch: b, index: b.Index, unread: unread, checked: map[arrowbatch.SourceRange]bool{}}
	w.times = r.commitTimes(table, records, b)
	outcomes := make([]outcome, len(routed))
	var buckets errgroup.Group
	buckets.SetLimit(concurrentBuckets)
	for i, rows := range routed {
		result := &outcomes[i]
		result.sent = rows
		buckets.Go(func() error {
			result.err = supervisor.Guard(r.log, func() error { return w.append(ctx, rows, result) })
			return nil
		})
	}
	err = buckets.Wait()
	if slices.ContainsFunc(outcomes, func(o outcome) bool { return len(o.refused) > 0 }) {
		r.events.ForgetRejections() // they lack these
	}
	return outcomes, err
}

// atBucket names the bucket that has an error.
func atBucket(table *tablecatalog.Table, to routing.Target, err error) error {
	if len(table.Options.PartitionBy) > 0 {
		return fmt.Errorf("bucket %d in partition %.100q of table %q: %w", to.Bucket, to.Partition, table.Name, err)
	}
	return fmt.Errorf("bucket %d of table %q: %w", to.Bucket, table.Name, err)
}

// append stores the rows that their bucket does not have yet. A row that it refuses, as for a sum that overflows, is found by halving.
func (w *write) append(ctx context.Context, b bucketRows, result *outcome) error {
	for len(b.index) > 0 && result.pause == nil {
		overlap, err := w.send(ctx, b)
		n := len(b.index)
		switch blocked := kvtablet.BlockedRows(overlap); {
		case err == nil && overlap == nil:
			return nil
		case err == nil && blocked != nil:
			b, err = w.rejectBlocked(ctx, b, blocked, result)
		case err == nil:
			b, err = w.after(ctx, b, overlap)
		case tableservice.KindOf(err) != tableservice.Invalid:
			return err
		case b.index[0] == b.index[n-1]:
			if n < w.rowsOf(b.index[0]) {
				err = reason.ForPartlyStored(tableservice.Message(err))
			}
			return w.refuse(ctx, convert.Failure{Index: b.index[0], Err: err}, result)
		default:
			middle := b.middle()
			err = w.append(ctx, b.slice(0, middle), result)
			b = b.slice(middle, n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *write) rowsOf(record int32) int {
	first, _ := slices.BinarySearch(w.index, record)
	end, _ := slices.BinarySearch(w.index, record+1)
	return end - first
}

// send cuts rows into the batches that any writer would store, and at each new commit time. Its result is the result of AppendSourced.
func (w *write) send(ctx context.Context, b bucketRows) (overlap *arrowbatch.Source, err error) {
	messages, err := routing.New(w.table.Options).Split(b.rows, b.rows.Schema())
	if err != nil {
		return nil, err
	}
	var batches []tableservice.SourcedBatch
	from, cut := 0, 0
	for _, m := range messages {
		cut += int(m.Rows)
		for from < cut {
			// A bucket that has a row of a record refuses its other rows, so they must be in one batch.
			part := b.slice(from, b.endOfRecord(from+w.rowsWithOneTime(b.index[from:cut])))
			batch := w.batchOf(part)
			if w.table.Options.VersionedDeletes {
				w.orderDeletes(&batch, part.index, from)
			}
			batches = append(batches, batch)
			from += len(part.index)
		}
	}
	return w.run.o.Tables.Writes.AppendSourced(ctx, w.table, b.to, batches)
}

// rowsWithOneTime returns how many rows get the same commit time as the first.
func (w *write) rowsWithOneTime(index []int32) int {
	if w.times != nil {
		if other := slices.IndexFunc(index, func(at int32) bool { return w.times[at] != w.times[index[0]] }); other > 0 {
			return other
		}
	}
	return len(index)
}

func (w *write) batchOf(b bucketRows) tableservice.SourcedBatch {
	batch := tableservice.SourcedBatch{Rows: b.rows, Source: w.sourceOf(b.index)}
	if w.times != nil && w.times[b.index[0]] != notStored {
		batch.Source.Ranges = append(batch.Source.Ranges, logtablet.CommitTime(w.times[b.index[0]]))
	}
	if w.unread != nil {
		batch.UnchangedSince = w.unread(b.to)
	}
	if w.table.Keyed() {
		batch.Changes, batch.Omitted = w.changesOf(b)
	}
	return batch
}

// changesOf returns the change types and omitted columns of rows. A column with Debezium's placeholder keeps its stored value.
func (w *write) changesOf(b bucketRows) (changes, omitted []byte) {
	changes, omitted = w.run.converter.Changes(b.rows, func(row int) bool { return w.batch.Deletes(b.rows, row, b.index[row]) })
	width := flightrpc.OmittedBytes(int(b.rows.NumCols()))
	for row, index := range b.index {
		for _, column := range w.batch.Lacks(index) {
			bitutil.SetBit(omitted[row*width:], column)
		}
	}
	return changes, omitted
}

// sourceOf returns the offsets of some records, for each of their partitions.
func (w *write) sourceOf(index []int32) arrowbatch.Source {
	source := arrowbatch.Source{ID: w.run.source}
	rangeOf := map[int32]int{}
	var last []*convert.Record // of each range
	current := -1
	for _, at := range index {
		record := &w.records[at]
		// Records come in runs of one partition, so the map is seldom needed.
		if current < 0 || last[current].Partition != record.Partition {
			var known bool
			current, known = rangeOf[record.Partition]
			if !known {
				current = len(last)
				rangeOf[record.Partition] = current
				source.Ranges = append(source.Ranges, arrowbatch.SourceRange{Partition: record.Partition, First: record.Offset})
				last = append(last, nil)
			}
		}
		last[current] = record
	}
	for i, record := range last {
		source.Ranges[i].Last = record.Offset
		source.Ranges[i].Sum = checksum(record)
	}
	return source
}

// after leaves out the rows up to a bucket's positions, once it is sure that they are those that were stored.
func (w *write) after(ctx context.Context, b bucketRows, overlap *arrowbatch.Source) (bucketRows, error) {
	next := map[int32]int64{}
	for _, stored := range overlap.Ranges {
		if err := w.verifyOnce(ctx, stored); err != nil {
			return b, err
		}
		next[stored.Partition] = stored.Last + 1
	}
	var positions []int32
	for at, index := range b.index {
		if record := &w.records[index]; record.Offset >= next[record.Partition] {
			positions = append(positions, int32(at))
		}
	}
	return b.take(positions)
}

// verifyOnce holds the lock while it reads, which bounds the memory of such reads.
func (w *write) verifyOnce(ctx context.Context, stored arrowbatch.SourceRange) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	// A replay's records come from the errors table, where a position never gets another record.
	if w.checked[stored] || w.run.def.isReplaying() {
		return nil
	}
	err := w.run.input.verify(ctx, stored.Partition, stored.Last, stored.Sum)
	w.checked[stored] = err == nil
	return err
}

// refuse writes a row's record to the errors table before the bucket gets later rows, after which it would count as stored.
func (w *write) refuse(ctx context.Context, failure convert.Failure, result *outcome) error {
	failures := []convert.Failure{failure}
	result.pause = w.run.worker.pauseAt(w.records, failures)
	if result.pause != nil {
		return nil
	}
	result.refused = append(result.refused, failure)
	return w.run.worker.reject(ctx, w.records, failures)
}
