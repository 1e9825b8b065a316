package laketable

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// A sorted file has about so many row groups, of which a filter on the first sort column reads one. Smaller ones than minGroupRows
// would compress badly.
const (
	sortedGroups = 32
	minGroupRows = 32 << 10
)

// unsortedFile collects the rows of the next sorted file.
type unsortedFile struct {
	sorter    sorter
	partition Partition
	keys      *laketypes.Mapping // of the sort columns
	// In a log table, the lowest offset with its time, and the highest.
	first, time, last int64
}

// collect adds rows of one partition to the next sorted file. In a log table, that must get consecutive offsets, in any order.
func (w *dataWriter) collect(ctx context.Context, part scanned, partition Partition) error {
	order := w.arrangement.order
	if w.unsorted == nil {
		keys, err := laketypes.New(w.def.newest().At(order.positions))
		if err != nil {
			return err
		}
		w.unsorted = &unsortedFile{sorter: sorter{space: w.table.storage.sortSpace()}, partition: partition, keys: keys, first: math.MaxInt64}
	}
	f := w.unsorted
	// The keys are of the values that engines see, such as times that are rounded down, so that the declared order is true.
	stored, err := f.keys.Encode(project(part.rows, f.keys.Version().Schema, order.positions))
	if err != nil {
		return err
	}
	for i, offset := range part.offsets {
		if offset < f.first {
			f.first = offset
			f.time = part.times[i]
		}
		f.last = max(f.last, offset)
	}
	return f.sorter.add(ctx, part.packed(sortKeys(stored[:len(order.positions)])))
}

// writeSorted sorts the collected rows into a new open file.
func (w *dataWriter) writeSorted(ctx context.Context) error {
	f := w.unsorted
	w.unsorted = nil
	defer f.sorter.close()
	name := fileName{orderID: w.arrangement.order.id}
	if !w.def.keyed() {
		if f.last-f.first+1 != f.sorter.rows {
			return fmt.Errorf("there are %d rows for the offsets %d to %d of bucket %s", f.sorter.rows, f.first, f.last, w.bucket)
		}
		name.offset = f.first
		name.time = f.time
	}
	if err := f.sorter.finish(ctx); err != nil {
		return err
	}
	if err := w.startFile(ctx, name, f.partition, max(f.sorter.rows/sortedGroups, minGroupRows)); err != nil {
		return err
	}
	for ctx.Err() == nil {
		sorted, err := f.sorter.next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		part := unpacked(sorted, w.def.newest().Schema)
		if err := w.encode(part, sizeOf(part.rows)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// consecutive returns so many offsets from the first on.
func consecutive(first, count int64) []int64 {
	offsets := make([]int64, count)
	for i := range offsets {
		offsets[i] = first + int64(i)
	}
	return offsets
}

// hiddenColumns returns the commit times and the offsets, as far as the rows have them.
func (s scanned) hiddenColumns() (columns []arrow.Array) {
	if s.times != nil {
		columns = append(columns, int64Array(s.times))
	}
	if s.offsets != nil {
		columns = append(columns, int64Array(s.offsets))
	}
	return columns
}

// packed returns the rows for a [sorter]. They have either both hidden columns or none.
func (s scanned) packed(keys arrow.Array) arrow.RecordBatch {
	columns := slices.Concat(s.rows.Columns(), s.hiddenColumns(), []arrow.Array{keys})
	fields := s.rows.Schema().Fields()
	for _, column := range columns[len(fields):] {
		fields = append(fields, arrow.Field{Name: laketypes.HiddenPrefix, Type: column.DataType()})
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, s.rows.NumRows())
}

// unpacked is the inverse of [scanned.packed] for rows of a schema.
func unpacked(rows arrow.RecordBatch, schema *arrow.Schema) scanned {
	columns := rows.Columns()
	part := scanned{rows: array.NewRecordBatch(schema, columns[:schema.NumFields()], rows.NumRows())}
	if hidden := columns[schema.NumFields() : len(columns)-1]; len(hidden) > 0 {
		part.times = hidden[0].(*array.Int64).Int64Values()
		part.offsets = hidden[1].(*array.Int64).Int64Values()
	}
	return part
}

// project returns the columns at some positions, which have a schema.
func project(rows arrow.RecordBatch, schema *arrow.Schema, positions []int) arrow.RecordBatch {
	columns := make([]arrow.Array, len(positions))
	for i, position := range positions {
		columns[i] = rows.Column(position)
	}
	return array.NewRecordBatch(schema, columns, rows.NumRows())
}
