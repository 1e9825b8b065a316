package rebuild

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/extsort"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// The first bucketPrefixBytes of a [Position] name its bucket.
const bucketPrefixBytes = 8 + 4

// Position appends bytes that name a row of a log. Those of one bucket sort as their offsets do.
func Position(to []byte, b meta.BucketID, offset int64) []byte {
	to = binary.BigEndian.AppendUint64(to, uint64(b.Partition))
	to = binary.BigEndian.AppendUint32(to, uint32(b.Bucket))
	return binary.BigEndian.AppendUint64(to, uint64(offset))
}

func partitionOf(position []byte) meta.PartitionID {
	return meta.PartitionID(binary.BigEndian.Uint64(position))
}

// eachUpdated is [attempt.eachAdded] for the rows that replace others. position returns what a row replaces.
func (a *attempt) eachUpdated(ctx context.Context, visit func(rows arrow.RecordBatch, position func(row int) []byte) error) error {
	changes := a.record.Changes
	return a.eachStaged(ctx, changes.Updated, changes.UpdatedRows, func(staged arrow.RecordBatch, _ *bucket) error {
		last := int(staged.NumCols()) - 1
		positions := staged.Column(last).(*array.Binary)
		values := array.NewRecordBatch(arrow.NewSchema(staged.Schema().Fields()[:last], nil), staged.Columns()[:last], staged.NumRows())
		first := 0
		return a.toNewest().Each(values, func(part arrow.RecordBatch) error {
			err := visit(part, func(row int) []byte { return positions.Value(first + row) })
			first += int(part.NumRows())
			return err
		})
	})
}

// updates puts the rows that a statement has updated in the places of the old ones, whose order and times they thus keep.
// A query gives them in any order, so they are sorted first. One goroutine uses it at a time, and it must be closed.
type updates struct {
	sorter extsort.Sorter
	// unread has the rows by their buckets, until the copy reaches a bucket. From then on, reading has its remaining ones.
	unread  map[string]*extsort.Group
	reading map[string]*extsort.Sorter
	// nullBytes is the least memory that a decoded row takes.
	nullBytes int
}

// sortUpdates returns nil if the rebuild updates no rows.
func (a *attempt) sortUpdates(ctx context.Context) (*updates, error) {
	if a.record.Changes == nil || a.record.Changes.UpdatedRows == 0 {
		return nil, nil
	}
	const shares = 10 // half of what a chunk of old rows may take
	u := &updates{reading: map[string]*extsort.Sorter{}}
	u.sorter = extsort.Sorter{
		Dir: a.o.SortDir, MemoryBytes: int(max(a.service.slotBytes()/shares, minSortBytes)), Combine: func(first, _ int64) int64 { return first },
	}
	if a.o.Disk != nil {
		u.sorter.ReserveBytes = a.o.Disk.ReserveBytes
	}
	for _, f := range a.old.Newest().Schema.Fields() {
		u.nullBytes += rowcodec.NullBytes(f.Type)
	}
	err := a.eachUpdated(ctx, u.add)
	if err == nil {
		err = u.sorter.Finish()
	}
	if err == nil {
		u.unread, err = u.sorter.Groups(bucketPrefixBytes)
	}
	if err == nil {
		return u, nil
	}
	u.close()
	if errors.Is(err, extsort.ErrTemporaryFile) {
		return nil, stopForSpace(err)
	}
	return nil, err
}

func (u *updates) add(rows arrow.RecordBatch, position func(row int) []byte) error {
	var columns []func(int) []byte
	for _, column := range rows.Columns() {
		columns = append(columns, rowcodec.Values(column))
	}
	var encoded []byte
	for row := range int(rows.NumRows()) {
		encoded = encoded[:0]
		for _, value := range columns {
			encoded = rowcodec.AppendCell(encoded, value(row))
		}
		if err := u.sorter.Add(extsort.Record{Key: position(row), Value: encoded}); err != nil {
			return err
		}
	}
	return nil
}

// close may be called on nil.
func (u *updates) close() {
	if u != nil {
		u.sorter.Close()
	}
}

// apply passes on some old rows in order, with the new ones in their places. It cuts them into parts, since the new rows may be far
// larger. The offsets of each bucket must ascend over all calls. It may be called on nil.
func (u *updates) apply(all numberedRows, visit func(numberedRows) error) error {
	if u == nil {
		return visit(all)
	}
	var part replacedRows
	var position []byte
	first := 0
	for row, o := range all.origins {
		position = Position(position[:0], o.from.id, o.number)
		encoded, err := u.take(position)
		if err != nil {
			return err
		}
		if encoded != nil {
			part.at = append(part.at, row-first)
			part.encoded = append(part.encoded, encoded)
			part.bytes += len(encoded) + u.nullBytes
		}
		if part.bytes < u.sorter.MemoryBytes && row+1 < len(all.origins) {
			continue
		}
		replaced, err := part.putInto(all.slice(first, row+1))
		if err == nil {
			err = visit(replaced)
		}
		if err != nil {
			return err
		}
		part = replacedRows{}
		first = row + 1
	}
	return nil
}

// take returns the new row for a position, or nil. It passes over those for earlier offsets, which have expired or were copied by an
// earlier attempt.
func (u *updates) take(position []byte) ([]byte, error) {
	prefix := position[:bucketPrefixBytes]
	if group := u.unread[string(prefix)]; group != nil {
		opened, err := group.Open()
		if err != nil {
			return nil, err
		}
		delete(u.unread, string(prefix))
		u.reading[string(prefix)] = opened
	}
	sorted := u.reading[string(prefix)]
	for sorted != nil && !sorted.IsDone() && bytes.Compare(sorted.NextKey(), position) <= 0 {
		next, err := sorted.Next()
		if err != nil {
			return nil, err
		}
		if sorted.IsDone() {
			delete(u.reading, string(prefix))
		}
		if bytes.Equal(next.Key, position) {
			return bytes.Clone(next.Value), nil
		}
	}
	return nil, nil
}

// replacedRows has encoded rows, and the indexes of those that they replace.
type replacedRows struct {
	at      []int
	encoded [][]byte
	bytes   int
}

func (r replacedRows) putInto(old numberedRows) (_ numberedRows, err error) {
	if len(r.at) == 0 {
		return old, nil
	}
	schema := old.rows.Schema()
	indices := sequence(len(old.origins))
	for i, at := range r.at {
		indices[at] = int32(len(old.origins) + i)
	}
	both := arrowbatch.Concatenate(schema, []arrow.RecordBatch{old.rows, rowcodec.Decode(schema, r.encoded)})
	old.rows, err = arrowcast.Take(both, indices)
	return old, err
}
