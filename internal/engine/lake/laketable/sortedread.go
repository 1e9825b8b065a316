package laketable

import (
	"context"
	"io"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
)

// A run is sorted in parts, each of which decodes all of it: in parts of maxFileWeight, which bounds the temporary file, and in
// so many while the [SortSpace] is full.
const partsWhenFull = 16

// readSorted is [Reader.readFile] for a sorted run.
func (r *Reader) readSorted(ctx context.Context, run fileRun) (Rows, error) {
	if r.options.Count {
		return r.countSorted(ctx, run)
	}
	if r.sorted == nil {
		if err := r.sortRange(ctx, run); err != nil {
			return Rows{}, err
		}
	} else if r.suspended {
		if err := r.reserve(ctx, r.sorted.sorter.space.memory()); err != nil {
			return Rows{}, err
		}
	}
	r.suspended = false
	part, err := r.sorted.next()
	if err != nil && err != io.EOF {
		return Rows{}, err
	}
	rows := Rows{Batch: part.rows, Offset: r.options.From, Next: r.sorted.left.From}
	if err == io.EOF {
		rows.Next = r.sorted.left.To
	}
	if r.options.Times {
		rows.Times = part.times
	}
	if r.sorted.sparse {
		rows.Offsets = part.offsets
	}
	if rows.Next == r.sorted.left.To {
		r.closeSorted()
	}
	r.options.From = rows.Next
	return rows, nil
}

// sortRange sorts the next rows of the current run by their offsets.
func (r *Reader) sortRange(ctx context.Context, run fileRun) (err error) {
	offsets := Range{From: r.options.From, To: min(r.options.To, run.live().To)}
	if limit := r.options.Limit; limit > 0 && limit < offsets.Rows() {
		offsets.To = offsets.From + limit
	}
	parts := 1 + max(run.bytes, rowWeight*run.rows)/maxFileWeight
	if r.table.storage.sortSpace().isFull() {
		parts = partsWhenFull
	}
	offsets.To = min(offsets.To, offsets.From+run.rows/parts+1)
	r.isReserved = false
	s := &runScan{table: r.table, def: r.def, run: run, columns: r.options.Columns, offsets: offsets, selector: r}
	r.sorted, err = s.sortByOffset(ctx)
	r.scan = s.file
	r.counters.BytesRead += s.bytesRead
	if err == nil {
		r.counters.RowsSkipped += offsets.Rows() - s.found
		r.counters.RowsFiltered += s.found - r.sorted.sorter.rows
	}
	return err
}

// countSorted counts the matching rows of the current run, for which it need not sort them.
func (r *Reader) countSorted(ctx context.Context, run fileRun) (Rows, error) {
	offsets := Range{From: r.options.From, To: min(r.options.To, run.live().To)}
	rows := Rows{Offset: offsets.From, Next: offsets.To}
	r.isReserved = false
	s := &runScan{table: r.table, def: r.def, run: run, columns: r.options.Columns, offsets: offsets, selector: r}
	err := s.each(ctx, func(part scanned) error {
		rows.Counted += part.rows.NumRows()
		return nil
	})
	r.counters.BytesRead += s.bytesRead
	if err != nil {
		return Rows{}, err
	}
	r.counters.RowsSkipped += offsets.Rows() - s.found
	r.counters.RowsFiltered += s.found
	r.options.From = rows.Next
	return rows, nil
}

// opened reserves the memory for a run, going by its first file. Reserving again would give up that of the rows collected so far.
func (r *Reader) opened(ctx context.Context, s *scan) error {
	if r.isReserved {
		return nil
	}
	r.isReserved = true
	var largest, total int64
	for group := range s.file.Groups() {
		bytes := s.file.MemoryToRead(group, s.fieldIDs())
		largest = max(largest, bytes)
		total += bytes
	}
	if r.options.Count {
		return r.reserve(ctx, largest)
	}
	const decodedPerRead = 8 // a read holds only some of a row group's batches
	total *= decodedPerRead * int64(len(r.runs[0].files))
	return r.reserve(ctx, largest+min(total, r.table.storage.sortSpace().memory()))
}

// conversionError is a value that does not fit the types of a reader's columns. It is no damage of a file.
type conversionError struct{ error }

// wantedRows applies the filter, so that only matching rows are sorted.
func (r *Reader) wantedRows(ctx context.Context, s *scan, part scanned) (scanned, error) {
	if r.options.Filter == nil {
		return part, nil
	}
	rows, err := laketypes.Convert(part.rows, s.columns, r.options.Columns)
	if err != nil {
		return scanned{}, conversionError{err}
	}
	matches, err := r.options.Filter.Select(ctx, rows)
	if err != nil {
		return scanned{}, err
	}
	return part.take(matches)
}

// Suspend frees the memory that was reserved last, if the rows can be had again from a temporary file. The next read reserves it
// anew. If it reports false, the reader holds no more than it takes to read again, and can be closed instead.
func (r *Reader) Suspend() bool {
	if r.sorted == nil || r.sorted.sorter.merger == nil {
		return false
	}
	r.sorted.sorter.merger.unload()
	r.suspended = true
	return true
}

func (r *Reader) closeSorted() {
	if r.sorted != nil {
		r.sorted.close()
		r.sorted = nil
	}
}
