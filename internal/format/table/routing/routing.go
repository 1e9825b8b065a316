// Package routing assigns rows to the partitions and buckets of a table. Clients and servers share it, and stored
// tables depend on its results.
package routing

import (
	"fmt"
	"math/rand/v2"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/cespare/xxhash/v2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// MaxPartitions is the most buckets of all partitions of a table. It stops a column of unique values from creating a
// log per row.
const MaxPartitions = 100_000

const (
	// BatchBytes is the size at which batches are split. It is below gRPC's default message limit.
	BatchBytes = 3 << 20
	// These keep a write and the rows that it replaces within one changelog batch. The size of a delete or a partial
	// update says nothing about theirs.
	keyedBatchRows, partialBatchRows = 8192, 1024
)

// Target is a bucket of a partition, whose key is empty in a table without partitions.
type Target struct {
	Partition string
	Bucket    int32
}

// Group is the rows for one bucket, in their original order.
type Group struct {
	Target
	Rows arrow.RecordBatch
	// Positions has those of Rows in the routed batch. It is nil if all batches of the table stay whole.
	Positions []int32
}

// Router routes the batches of one writer. It is not safe for concurrent use.
type Router struct {
	options protocol.Options
	turn    int32
}

// New returns a router for a table's resolved options.
func New(options protocol.Options) *Router {
	return &Router{options: options, turn: rand.Int32N(options.Buckets)}
}

// WriteSchema returns the columns that a write with the given input stores: all of a log table's, and of a primary-key
// table the input's and those that it requires.
func WriteSchema(options protocol.Options, table, input *arrow.Schema) *arrow.Schema {
	if len(options.PrimaryKey) == 0 {
		return table
	}
	return arrowcast.Subset(table, input, options.PrimaryKey...)
}

// Split encodes the rows for one bucket as messages that each make one batch of its log.
func (r *Router) Split(rows arrow.RecordBatch, table *arrow.Schema) ([]arrowbatch.Message, error) {
	switch {
	case len(r.options.PrimaryKey) == 0:
		return arrowbatch.Split(rows, BatchBytes, BatchBytes)
	case rows.Schema().NumFields() < table.NumFields():
		return arrowbatch.Split(rows, BatchBytes, partialBatchRows)
	}
	return arrowbatch.Split(rows, BatchBytes, keyedBatchRows)
}

func bucketOf(key []byte, buckets int32) int32 { return int32(xxhash.Sum64(key) % uint64(buckets)) }

// Route groups rows that have the table's partition and bucket key columns, with the table's types.
func (r *Router) Route(rows arrow.RecordBatch) ([]Group, error) {
	o := &r.options
	if rows.NumRows() == 0 {
		return nil, nil
	}
	r.turn = (r.turn + 1) % o.Buckets
	hashed := len(o.BucketKey) > 0 && o.Buckets > 1
	if !hashed && len(o.PartitionBy) == 0 {
		return []Group{{Bucket: r.turn, Rows: rows}}, nil
	}
	var (
		groups []Group
		key    []byte
		g      int // the group of the previous row
	)
	keys, partitions, groupOf := rowcodec.NewKeys(rows, o.BucketKey), newPartitioner(rows, o.PartitionBy), map[Target]int{}
	for row := range int(rows.NumRows()) {
		target := Target{partitions.key(row), r.turn}
		if hashed {
			key = keys.Append(key[:0], row)
			target.Bucket = bucketOf(key, o.Buckets)
		}
		ok := row > 0 && groups[g].Target == target
		if !ok {
			g, ok = groupOf[target]
		}
		if !ok {
			if len(partitions.keys) > MaxPartitions {
				return nil, fmt.Errorf("%w: its rows belong to more than %d partitions", arrowbatch.ErrTooLarge, MaxPartitions)
			}
			g, groupOf[target] = len(groups), len(groups)
			groups = append(groups, Group{Target: target, Rows: rows})
		}
		groups[g].Positions = append(groups[g].Positions, int32(row))
	}
	if len(groups) == 1 {
		return groups, nil
	}
	for g := range groups {
		var err error
		if groups[g].Rows, err = arrowcast.Take(rows, groups[g].Positions); err != nil {
			return nil, err
		}
	}
	return groups, nil
}
