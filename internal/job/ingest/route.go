package ingest

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// bucketRows is rows for one bucket, and the record of each.
type bucketRows struct {
	to    routing.Target
	rows  arrow.RecordBatch
	index []int32
}

// route groups rows by bucket. Without a bucket key, the record's partition picks it.
func route(b *convert.Batch, records []convert.Record, options protocol.Options, buckets int32) (routed []bucketRows, err error) {
	all := bucketRows{rows: b.Rows, index: b.Index}
	if len(options.BucketKey) > 0 {
		return all.route(routing.New(options))
	}
	positions := make([][]int32, buckets)
	for at, index := range b.Index {
		bucket := records[index].Partition % buckets
		positions[bucket] = append(positions[bucket], int32(at))
	}
	options.Buckets = 1
	for bucket := range buckets {
		some, err := all.take(positions[bucket])
		if err != nil {
			return nil, err
		}
		partitioned, err := some.route(routing.New(options))
		if err != nil {
			return nil, err
		}
		for _, rows := range partitioned {
			rows.to.Bucket = bucket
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
	schema := b.rows.Schema()
	last := int(b.rows.NumCols())
	indexed := arrow.NewSchema(append(schema.Fields(), arrow.Field{Type: index.Type()}), nil)
	columns := append(slices.Clone(b.rows.Columns()), index.NewArray())
	groups, err := router.Route(array.NewRecordBatch(indexed, columns, b.rows.NumRows()))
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
	taken := bucketRows{to: b.to, index: make([]int32, len(positions))}
	for i, at := range positions {
		taken.index[i] = b.index[at]
	}
	if len(positions) > 0 {
		taken.rows, err = arrowcast.Take(b.rows, positions)
	}
	return taken, err
}

// endOfRecord returns the first position from at on that is not between two rows of one record.
func (b bucketRows) endOfRecord(at int) int {
	for at > 0 && at < len(b.index) && b.index[at] == b.index[at-1] {
		at++
	}
	return at
}

// middle returns a position between two records, near the middle. There must be two.
func (b bucketRows) middle() int {
	if at := b.endOfRecord(len(b.index) / 2); at < len(b.index) {
		return at
	}
	return slices.Index(b.index, b.index[len(b.index)-1])
}

func (b bucketRows) slice(from, to int) bucketRows {
	return bucketRows{b.to, b.rows.NewSlice(int64(from), int64(to)), b.index[from:to]}
}
