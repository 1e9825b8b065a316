package laketable

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

const (
	// maxMergedRuns is the most runs that are merged at once, each with one block in memory.
	maxMergedRuns = 128
	// The most that a sorter returns at once.
	sortedBatchRows  = 8 << 10
	sortedBatchBytes = 2 << 20
)

// sorter is a stable external merge sort of rows whose last column is a binary key. Whenever its memory is full, it writes a sorted
// run to a temporary file. Add all rows, call finish, take them with next, and close it.
type sorter struct {
	space  *SortSpace
	schema *arrow.Schema
	rows   int64

	pending      []arrow.RecordBatch
	pendingBytes int64
	file         *spillFile // nil before the first run
	runs         [][]block
	lastKey      []byte // of the last run

	// After finish, one of them has the rows.
	inMemory *sortedRun
	merger   *merger
}

// runBytes leaves room for the copy that joins the pending batches.
func (s *sorter) runBytes() int64 { return s.space.memory() / 2 }

func (s *sorter) blockBytes() int64 { return s.space.memory() / maxMergedRuns }

// spilledBytes is the compressed size of the runs.
func (s *sorter) spilledBytes() int64 {
	if s.file == nil {
		return 0
	}
	return s.file.size
}

// add keeps the rows, of which there is at least one. All have one schema.
func (s *sorter) add(ctx context.Context, rows arrow.RecordBatch) error {
	size := sizeOf(rows)
	if s.pendingBytes+size > s.runBytes() {
		if err := s.spill(ctx); err != nil {
			return err
		}
	}
	s.schema = rows.Schema()
	s.rows += rows.NumRows()
	s.pending = append(s.pending, rows)
	s.pendingBytes += size
	return nil
}

func (s *sorter) spill(ctx context.Context) (err error) {
	if len(s.pending) == 0 {
		return nil
	}
	if s.file == nil {
		if s.file, err = s.space.newFile(); err != nil {
			return err
		}
	}
	rows, err := s.sortPending().all()
	if err != nil {
		return err
	}
	keys := keysOf(rows)
	// Rows that arrive in order, as those of a sorted file do, extend the last run.
	if len(s.runs) == 0 || bytes.Compare(keys.Value(0), s.lastKey) < 0 {
		s.runs = append(s.runs, nil)
	}
	s.lastKey = bytes.Clone(keys.Value(keys.Len() - 1))
	blocks, err := s.writeRun(ctx, slicesOf(rows))
	s.runs[len(s.runs)-1] = append(s.runs[len(s.runs)-1], blocks...)
	return err
}

// slicesOf returns a function that returns about so many further bytes of some rows, or io.EOF.
func slicesOf(rows arrow.RecordBatch) func(maxBytes int64) (arrow.RecordBatch, error) {
	rowBytes := meanRowBytes(rows)
	var end int64
	return func(maxBytes int64) (arrow.RecordBatch, error) {
		if end == rows.NumRows() {
			return nil, io.EOF
		}
		start := end
		end = min(start+max(maxBytes/rowBytes, 1), rows.NumRows())
		return rows.NewSlice(start, end), nil
	}
}

// writeRun stores batches until next returns io.EOF.
func (s *sorter) writeRun(ctx context.Context, next func(maxBytes int64) (arrow.RecordBatch, error)) (run []block, err error) {
	for ctx.Err() == nil {
		rows, err := next(s.blockBytes())
		if err == io.EOF {
			return run, nil
		}
		if err != nil {
			return nil, err
		}
		b, err := s.file.write(rows)
		if err != nil {
			return nil, err
		}
		run = append(run, b)
	}
	return nil, ctx.Err()
}

// finish ends the input.
func (s *sorter) finish(ctx context.Context) error {
	if s.file == nil {
		s.inMemory = s.sortPending()
		return nil
	}
	if err := s.spill(ctx); err != nil {
		return err
	}
	for len(s.runs) > maxMergedRuns {
		var merged [][]block
		for some := range slices.Chunk(s.runs, maxMergedRuns) {
			run, err := s.writeRun(ctx, newMerger(s.file, s.schema, some).next)
			if err != nil {
				return err
			}
			merged = append(merged, run)
		}
		s.runs = merged
	}
	s.merger = newMerger(s.file, s.schema, s.runs)
	return nil
}

// next returns further rows in the order of their keys, or io.EOF. After any other error the sorter can only be closed.
func (s *sorter) next() (arrow.RecordBatch, error) {
	if s.merger != nil {
		return s.merger.next(sortedBatchBytes)
	}
	return s.inMemory.next(sortedBatchBytes)
}

// close may be called more than once.
func (s *sorter) close() {
	if s.file != nil {
		s.file.close()
	}
	*s = sorter{space: s.space}
}

func keysOf(rows arrow.RecordBatch) *array.Binary {
	return rows.Column(int(rows.NumCols()) - 1).(*array.Binary)
}

// keyPrefix orders keys as their first bytes do, which decides most comparisons.
func keyPrefix(key []byte) uint64 {
	var first [8]byte
	copy(first[:], key)
	return binary.BigEndian.Uint64(first[:])
}

func meanRowBytes(rows arrow.RecordBatch) int64 { return max(sizeOf(rows)/max(rows.NumRows(), 1), 1) }

// sortedRun is rows in memory, and the order of those that are left.
type sortedRun struct {
	rows  arrow.RecordBatch
	order []int32
}

func (s *sorter) sortPending() *sortedRun {
	if len(s.pending) == 0 {
		return &sortedRun{}
	}
	rows := arrowbatch.Concatenate(s.schema, s.pending)
	s.pending = nil
	s.pendingBytes = 0
	type item struct {
		prefix uint64
		row    int32
	}
	keys := keysOf(rows)
	items := make([]item, rows.NumRows())
	for row := range items {
		items[row] = item{prefix: keyPrefix(keys.Value(row)), row: int32(row)}
	}
	slices.SortFunc(items, func(a, b item) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		return cmp.Or(bytes.Compare(keys.Value(int(a.row)), keys.Value(int(b.row))), cmp.Compare(a.row, b.row))
	})
	order := make([]int32, len(items))
	for i, sorted := range items {
		order[i] = sorted.row
	}
	return &sortedRun{rows: rows, order: order}
}

// all is much faster than many calls of next, since each column stays in the processor's cache while it is copied.
func (r *sortedRun) all() (arrow.RecordBatch, error) {
	if slices.IsSorted(r.order) {
		return r.rows, nil
	}
	return arrowcast.Take(r.rows, r.order)
}

func (r *sortedRun) next(maxBytes int64) (arrow.RecordBatch, error) {
	if len(r.order) == 0 {
		return nil, io.EOF
	}
	count := min(max(maxBytes/meanRowBytes(r.rows), 1), sortedBatchRows, int64(len(r.order)))
	taken := r.order[:count]
	r.order = r.order[count:]
	return arrowcast.Take(r.rows, taken)
}
