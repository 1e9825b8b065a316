package laketable

import (
	"context"
	"io"

	"github.com/tidemark-io/tidemark/internal/lake/lakefile"
)

// partsOfFile is the number of parts in which a file is sorted while the [SortSpace] is full. Each decodes the whole file.
const partsOfFile = 16

// readSorted is [Reader.readFile] for a sorted file that is open.
func (r *Reader) readSorted(ctx context.Context, f *dataFile) (Rows, error) {
	if r.sorted == nil {
		if err := r.sortRange(ctx, f); err != nil {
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
		r.counters.RowsSkipped += rows.Next - rows.Offset - int64(len(part.offsets))
	}
	if rows.Next == r.sorted.left.To {
		r.closeSorted()
	}
	r.options.From = rows.Next
	return rows, nil
}

// sortRange sorts the next rows of the open file by their offsets.
func (r *Reader) sortRange(ctx context.Context, f *dataFile) (err error) {
	s := r.scan
	space := r.table.storage.sortSpace()
	offsets := Range{From: r.options.From, To: min(r.options.To, f.end())}
	if limit := r.options.Limit; limit > 0 && limit < offsets.Rows() {
		offsets.To = offsets.From + limit
	}
	if space.isFull() {
		offsets.To = min(offsets.To, offsets.From+f.entry.rows/partsOfFile+1)
	}
	var largest, total int64
	for group := range s.file.Groups() {
		bytes := s.file.MemoryToRead(group, s.fieldIDs())
		largest = max(largest, bytes)
		total += bytes
	}
	const decodedPerRead = 8 // a read holds only some of a row group's batches
	if err := r.reserve(ctx, largest+min(decodedPerRead*total, space.memory())); err != nil {
		return err
	}
	r.sorted, err = s.sortByOffset(ctx, space, offsets, func() bool {
		r.counters.RowGroups++
		matches := r.mayMatch(s.atGroup(), func(id int32) (lakefile.Metrics, bool) { return s.file.Metrics(s.nextGroup, id) })
		if !matches {
			r.counters.RowGroupsSkipped++
		}
		return matches
	})
	return err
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
