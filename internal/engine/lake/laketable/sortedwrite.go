package laketable

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"sort"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

// A sorted run has about so many row groups, of which a filter on the first sort column reads one. With smaller ones, engines would
// spend more on the footer than they save.
const (
	sortedGroups = 32
	minGroupRows = 32 << 10
	maxGroupRows = 128 << 10
)

// runShape is how a sorted run is written.
type runShape struct {
	fileBytes int64
	merges    int32 // for [runPart]
}

var defaultShape = runShape{fileBytes: defaultSortedFileBytes}

// unsortedRun collects the rows of the next sorted run.
type unsortedRun struct {
	sorter    sorter
	partition Partition
	keys      *laketypes.Mapping // of the sort columns
	// In a log table, the lowest offset with its time, and the highest.
	first, time, last int64
	// Once the rows are sorted, the name of the next file and the key that was written last.
	name    fileName
	lastKey []byte
}

// collect adds rows of one partition to the next sorted run. In a log table, that must get consecutive offsets, in any order.
func (w *dataWriter) collect(ctx context.Context, part scanned, partition Partition) error {
	order := w.arrangement.order
	if w.unsorted == nil {
		keys, err := laketypes.New(w.def.newest().At(order.positions))
		if err != nil {
			return err
		}
		w.unsorted = &unsortedRun{sorter: sorter{space: w.table.storage.sortSpace()}, partition: partition, keys: keys, first: math.MaxInt64}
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

// writeSorted sorts the collected rows into files, and leaves the last one open.
func (w *dataWriter) writeSorted(ctx context.Context) error {
	f := w.unsorted
	w.unsorted = nil
	defer f.sorter.close()
	// The ids of a run must not wrap around, since its names sort by them.
	f.name = fileName{dataID: uint64(rand.Int64()), orderID: w.arrangement.order.id, run: runPart{rows: f.sorter.rows, merges: w.shape.merges}}
	if !w.def.keyed() {
		if f.last-f.first+1 != f.sorter.rows {
			return fmt.Errorf("there are %d rows for the offsets %d to %d of bucket %s", f.sorter.rows, f.first, f.last, w.bucket)
		}
		f.name.offset = f.first
		f.name.time = f.time
	}
	if err := f.sorter.finish(ctx); err != nil {
		return err
	}
	for ctx.Err() == nil {
		sorted, err := f.sorter.next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = w.writeToRun(ctx, f, sorted)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// writeToRun writes the next rows of a sorter, and begins a file whenever one is full.
func (w *dataWriter) writeToRun(ctx context.Context, f *unsortedRun, sorted arrow.RecordBatch) error {
	rowBytes := meanRowBytes(sorted)
	for sorted.NumRows() > 0 {
		if w.open == nil {
			if err := w.startFile(ctx, f.name, f.partition, min(max(f.sorter.rows/sortedGroups, minGroupRows), maxGroupRows)); err != nil {
				return err
			}
			f.name.dataID++
			f.name.run.index++
		}
		keys := keysOf(sorted)
		count := w.rowsThatFit(keys, f.lastKey)
		if count == 0 {
			if err := w.endFile(); err != nil {
				return err
			}
			continue
		}
		if err := w.encode(unpacked(sorted.NewSlice(0, count), w.def.newest().Schema), count*rowBytes); err != nil {
			return err
		}
		f.lastKey = keys.Value(int(count) - 1)
		sorted = sorted.NewSlice(count, sorted.NumRows())
	}
	return nil
}

// rowsThatFit returns how many of the next rows belong in the open file. A full one still takes those with its last key, so that no
// key is in two files, but only up to twice its size.
func (w *dataWriter) rowsThatFit(keys *array.Binary, lastKey []byte) int64 {
	room := w.shape.fileBytes - max(w.open.Size(), w.arrangement.weigh(w.file.Rows))
	switch {
	case room > 0 || w.file.Rows == 0:
		return min(max(room/w.arrangement.weigh(1), 1), int64(keys.Len()))
	case room <= -w.shape.fileBytes:
		return 0
	}
	return int64(sort.Search(keys.Len(), func(i int) bool { return !bytes.Equal(keys.Value(i), lastKey) }))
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
