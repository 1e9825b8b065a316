package ingest

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// storedBefore returns the records of a batch that their buckets have already, as after a crash. What the table says about their
// rows is then newer than they are. It asks only the buckets of the records for which matters is true.
func (r *run) storedBefore(ctx context.Context, table *tablecatalog.Table, records []convert.Record, b *convert.Batch, matters func(index int32) bool) (map[int32]bool, error) {
	routed, err := route(b, records, table.Options, r.def.Buckets)
	if err != nil {
		return nil, err
	}
	stored := map[int32]bool{}
	for _, rows := range routed {
		if !slices.ContainsFunc(rows.index, matters) {
			continue
		}
		next, err := r.bucketPositions(ctx, table, rows.to)
		if err != nil {
			return nil, atBucket(table, rows.to, err)
		}
		for _, index := range rows.index {
			stored[index] = records[index].Offset < next[records[index].Partition]
		}
	}
	return stored, nil
}

// bucketPositions returns for each partition an offset below which a bucket has the run's records. It asks once, because the run
// goes on from there and reads nothing twice unless a partition is held.
func (r *run) bucketPositions(ctx context.Context, table *tablecatalog.Table, to routing.Target) (map[int32]int64, error) {
	if next, known := r.positions[to]; known {
		return next, nil
	}
	next := map[int32]int64{}
	if _, exists := table.FindPartition(to.Partition); !exists {
		return next, nil
	}
	overlap, err := r.appendFirst(ctx, table, to, r.source, []tableservice.SourcedBatch{tablejob.Barrier(table.Newest().Schema)})
	if err != nil {
		return nil, err
	}
	if overlap != nil {
		for _, stored := range overlap.Ranges {
			next[stored.Partition] = stored.Last + 1
		}
	}
	r.positions[to] = next
	return next, nil
}

// appendFirst stores batches that move no position, unless the bucket has positions of a source. It then returns those.
func (r *run) appendFirst(ctx context.Context, table *tablecatalog.Table, to routing.Target, id uint64, batches []tableservice.SourcedBatch) (*arrowbatch.Source, error) {
	topic, err := r.input.topic()
	if err != nil {
		return nil, err
	}
	source := arrowbatch.Source{ID: id}
	for partition := range topic.Partitions() {
		source.Ranges = append(source.Ranges, arrowbatch.SourceRange{Partition: partition, Last: -1})
	}
	for i := range batches {
		batches[i].Source = source
	}
	return r.o.Tables.Writes.AppendSourced(ctx, table, to, batches)
}
