package ingest

import (
	"context"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
)

// concurrentBuckets is high, because each write mostly waits for the object store.
const concurrentBuckets = 256

// write is the rows of some records on their way to a table.
type write struct {
	*run
	table   *tablecatalog.Table
	records []convert.Record
	deleted []bool

	mu      sync.Mutex
	refused []convert.Failure
	checked map[arrowbatch.SourceRange]bool // positions of buckets that the topic was found to match
}

// bucketRows is rows for one bucket, and the record of each.
type bucketRows struct {
	routing.Target
	rows  arrow.RecordBatch
	index []int32
}

// write stores a batch. It returns the rows that a bucket refused, which are in the errors table.
func (r *run) write(ctx context.Context, table *tablecatalog.Table, records []convert.Record, b *convert.Batch) ([]convert.Failure, error) {
	w := &write{run: r, table: table, records: records, deleted: b.Deleted, checked: map[arrowbatch.SourceRange]bool{}}
	routed, err := w.route(b)
	if err != nil {
		return nil, err
	}
	var buckets errgroup.Group
	buckets.SetLimit(concurrentBuckets)
	for _, rows := range routed {
		buckets.Go(func() error { return r.guarded(ctx, func(ctx context.Context) error { return w.append(ctx, rows) }) })
	}
	err = buckets.Wait()
	return w.refused, err
}

// route groups rows by bucket. Without a bucket key, the record's partition picks it.
func (w *write) route(b *convert.Batch) (routed []bucketRows, err error) {
	options, all := w.table.Options, bucketRows{rows: b.Rows, index: b.Index}
	if len(options.BucketKey) > 0 {
		return all.route(routing.New(options))
	}
	positions := make([][]int32, w.Buckets)
	for at, index := range b.Index {
		bucket := w.records[index].Partition % w.Buckets
		positions[bucket] = append(positions[bucket], int32(at))
	}
	options.Buckets = 1
	for bucket := range w.Buckets {
		some, err := all.take(positions[bucket])
		if err != nil {
			return nil, err
		}
		partitioned, err := some.route(routing.New(options))
		if err != nil {
			return nil, err
		}
		for _, rows := range partitioned {
			rows.Bucket = bucket
			routed = append(routed, rows)
		}
	}
	return routed, nil
}

// route sends the index through the router as one more column.
func (b bucketRows) route(router *routing.Router) (routed []bucketRows, err error) {
	if len(b.index) == 0 {
		return nil, nil
	}
	index := array.NewInt32Builder(memory.DefaultAllocator)
	index.AppendValues(b.index, nil)
	schema, last := b.rows.Schema(), int(b.rows.NumCols())
	indexed := arrow.NewSchema(append(schema.Fields(), arrow.Field{Type: index.Type()}), nil)
	groups, err := router.Route(array.NewRecordBatch(indexed, append(slices.Clone(b.rows.Columns()), index.NewArray()), b.rows.NumRows()))
	for _, g := range groups {
		rows := array.NewRecordBatch(schema, g.Rows.Columns()[:last], g.Rows.NumRows())
		routed = append(routed, bucketRows{g.Target, rows, g.Rows.Column(last).(*array.Int32).Int32Values()})
	}
	return routed, err
}

// take returns the rows at ascending positions.
func (b bucketRows) take(positions []int32) (_ bucketRows, err error) {
	if len(positions) == len(b.index) {
		return b, nil
	}
	taken := bucketRows{Target: b.Target, index: make([]int32, len(positions))}
	for i, at := range positions {
		taken.index[i] = b.index[at]
	}
	if len(positions) > 0 {
		taken.rows, err = arrowcast.Take(b.rows, positions)
	}
	return taken, err
}

func (b bucketRows) slice(from, to int) bucketRows {
	return bucketRows{b.Target, b.rows.NewSlice(int64(from), int64(to)), b.index[from:to]}
}

// append stores the rows that their bucket does not have yet. A row that it refuses, as for a sum that overflows, is found by halving.
func (w *write) append(ctx context.Context, b bucketRows) error {
	for len(b.index) > 0 {
		var overlap *arrowbatch.Source
		batches, err := w.split(b)
		if err == nil {
			overlap, err = w.o.Tables.AppendSourced(ctx, w.table, b.Target, batches)
		}
		switch n := len(b.index); {
		case err == nil && overlap == nil:
			return nil
		case err == nil:
			b, err = w.after(ctx, b, overlap)
		case tableservice.KindOf(err) != tableservice.Invalid:
		case n == 1:
			return w.refuse(ctx, convert.Failure{Index: b.index[0], Err: err})
		default:
			err = w.append(ctx, b.slice(0, n/2))
			b = b.slice(n/2, n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// split cuts rows into the batches that any writer would store.
func (w *write) split(b bucketRows) (batches []tableservice.SourcedBatch, err error) {
	messages, err := routing.New(w.table.Options).Split(b.rows, b.rows.Schema())
	from := 0
	for _, m := range messages {
		part := b.slice(from, from+int(m.Rows))
		from += int(m.Rows)
		batch := tableservice.SourcedBatch{Rows: part.rows, Source: w.sourceOf(part.index)}
		if w.table.Keyed() {
			batch.Changes, batch.Omitted = w.converter.Changes(part.rows, func(row int) bool { return w.deleted[part.index[row]] })
		}
		batches = append(batches, batch)
	}
	return batches, err
}

func (w *write) sourceOf(index []int32) arrowbatch.Source {
	source := arrowbatch.Source{ID: w.Source}
	rangeOf := map[int32]int{}
	var last []*convert.Record
	for i, current := 0, -1; i < len(index); i++ {
		record := &w.records[index[i]]
		if current < 0 || last[current].Partition != record.Partition {
			var known bool
			current, known = rangeOf[record.Partition]
			if !known {
				current = len(last)
				rangeOf[record.Partition] = current
				source.Ranges, last = append(source.Ranges, arrowbatch.SourceRange{Partition: record.Partition, First: record.Offset}), append(last, nil)
			}
		}
		last[current] = record
	}
	for i, record := range last {
		source.Ranges[i].Last, source.Ranges[i].Sum = record.Offset, checksum(record)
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
	if w.checked[stored] {
		return nil
	}
	err := w.verify(ctx, stored.Partition, stored.Last, stored.Sum)
	w.checked[stored] = err == nil
	return err
}

func (w *write) refuse(ctx context.Context, failure convert.Failure) error {
	if err := w.reject(ctx, w.records, []convert.Failure{failure}); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refused = append(w.refused, failure)
	return nil
}
