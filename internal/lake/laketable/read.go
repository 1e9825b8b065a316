package laketable

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/lake/lakefile"
	"github.com/tidemark-io/tidemark/internal/lake/laketypes"
)

// ReadOptions selects what a [Reader] returns.
type ReadOptions struct {
	// From and To are a range of offsets. To is clamped to [Table.Offset].
	From, To int64
	// Columns is some columns of any version of the schema, or none.
	Columns arrowcast.Version
	// Times asks for the commit times.
	Times bool
	// Filter, if set, skips files and row groups in which no row matches. Its paths are names of Columns.
	Filter *filter.Predicate
	// Limit, unless it is 0, is the most rows that the caller expects to read. No more of a sorted file are sorted at a time.
	Limit int64
	// Reserve, if set, is called before a row group is fetched or a file is sorted, with the bytes of memory that it takes. The
	// one before it is no longer held then.
	Reserve func(ctx context.Context, bytes int64) error
}

// Rows is the offsets [Offset, Next) of a bucket.
type Rows struct {
	// Batch is nil if the range was skipped.
	Batch        arrow.RecordBatch
	Offset, Next int64
	// Times has each row's commit time in ms since 1970, if that was asked for.
	Times []int64
	// Offsets has each row's offset if the filter has skipped rows between them, which happens only in a sorted file.
	Offsets []int64
}

// Counters says what a [Reader] has done. Files and RowGroups include the skipped ones.
type Counters struct {
	Files, FilesSkipped, RowGroups, RowGroupsSkipped, RowsSkipped, BytesRead int64
}

// Reader reads a bucket of a log table in the order of its offsets. It holds one row group. A sorted file is first sorted by its
// offsets, in bounded memory. It is not safe for concurrent use, and must be closed.
type Reader struct {
	table     *Table
	def       Definition
	options   ReadOptions   // From is the next offset
	end       int64         // [Table.Offset]
	passed    int64         // the end of the file before the current one
	metrics   columnMetrics // of the current file, if there is a filter
	files     []*dataFile   // from the current one on
	scan      *scan         // of files[0], or nil
	sorted    *byOffset     // rows of scan, or nil
	suspended bool
	newest    *laketypes.Mapping
	counters  Counters
}

// Read returns a reader. It does no I/O.
func (t *Table) Read(def Definition, b Bucket, o ReadOptions) *Reader {
	o.To = min(o.To, t.Offset(b))
	if o.Columns.Schema == nil {
		o.Columns = def.newest().At(nil)
	}
	return &Reader{table: t, def: def, options: o, end: t.Offset(b), files: t.files[b]}
}

// Close frees the temporary file, if there is one.
func (r *Reader) Close() { r.closeFile() }

func (r *Reader) closeFile() {
	r.closeSorted()
	r.scan = nil
}

// UnreadableError names offsets that a [Reader] cannot return.
type UnreadableError struct {
	Offsets Range
	// Err is that of reading their file. It is [ErrTrimmed] if the table lists none: the rows were trimmed, or a repair has
	// given them up.
	Err error
}

func (e *UnreadableError) Error() string { return fmt.Sprintf("%s: %v", e.Offsets, e.Err) }

// Unwrap returns Err.
func (e *UnreadableError) Unwrap() error { return e.Err }

// Next returns the rows that follow, or io.EOF. Any other error is an [*UnreadableError] or an [ErrTemporaryFile], or says that a
// value does not fit the types of the columns. Next may be called again after it.
func (r *Reader) Next(ctx context.Context) (Rows, error) {
	from := r.options.From
	if from >= r.options.To {
		return Rows{}, io.EOF
	}
	for len(r.files) > 0 && r.files[0].end() <= from {
		r.passed = r.files[0].end()
		r.files = r.files[1:]
		r.closeFile()
	}
	if len(r.files) == 0 {
		return Rows{}, &UnreadableError{Offsets: Range{From: r.passed, To: r.end}, Err: ErrTrimmed}
	}
	f := r.files[0]
	if from < f.entry.offset+f.dead {
		return Rows{}, &UnreadableError{Offsets: Range{From: r.passed, To: f.entry.offset + f.dead}, Err: ErrTrimmed}
	}
	rows, err := r.readFile(ctx, f)
	if r.scan != nil {
		r.counters.BytesRead += r.scan.file.TakeBytesRead()
	}
	if err != nil {
		r.closeFile()
		if errors.Is(err, ErrTemporaryFile) {
			return Rows{}, err
		}
		return Rows{}, &UnreadableError{Offsets: Range{From: f.entry.offset + f.dead, To: f.end()}, Err: err}
	}
	if rows.Batch == nil {
		return rows, nil
	}
	rows.Batch, err = laketypes.Convert(rows.Batch, r.scan.columns, r.options.Columns)
	if err != nil {
		r.closeFile()
		r.options.From = rows.Offset
		return Rows{}, err
	}
	return rows, nil
}

// readFile returns rows with the types that the file has.
func (r *Reader) readFile(ctx context.Context, f *dataFile) (_ Rows, err error) {
	if r.scan == nil {
		if err := r.prepareFilter(ctx, f); err != nil {
			return Rows{}, err
		}
		r.counters.Files++
		if !r.mayMatch(f.entry.rows, func(id int32) (lakefile.Metrics, bool) { m, ok := r.metrics[int(id)]; return m, ok }) {
			r.counters.FilesSkipped++
			return r.skipTo(f.end()), nil
		}
		if r.scan, err = r.table.openScan(ctx, r.def, f, r.options.Columns, r.options.Times || r.def.hasOffsets(f)); err != nil {
			return Rows{}, err
		}
		r.scan.keepStoredTypes()
	}
	s := r.scan
	if s.offsets {
		return r.readSorted(ctx, f)
	}
	position := r.options.From - f.entry.offset
	s.seek(position)
	if rows := s.atGroup(); rows > 0 {
		r.counters.RowGroups++
		if !r.mayMatch(rows, func(id int32) (lakefile.Metrics, bool) { return s.file.Metrics(s.nextGroup, id) }) {
			r.counters.RowGroupsSkipped++
			s.skipGroup()
			return r.skipTo(f.entry.offset + s.position), nil
		}
	}
	if s.group == nil {
		if err := r.reserve(ctx, s.file.MemoryToRead(s.nextGroup, s.fieldIDs())); err != nil {
			return Rows{}, err
		}
	}
	var part scanned
	for part.rows == nil || s.position <= position {
		if part, err = s.next(ctx); err != nil {
			return Rows{}, err
		}
	}
	part = part.slice(position, r.options.To-f.entry.offset)
	rows := Rows{Batch: part.rows, Offset: r.options.From, Next: r.options.From + part.rows.NumRows(), Times: part.times}
	r.options.From = rows.Next
	return rows, nil
}

func (r *Reader) reserve(ctx context.Context, bytes int64) error {
	if r.options.Reserve == nil {
		return nil
	}
	return r.options.Reserve(ctx, bytes)
}

func (r *Reader) skipTo(offset int64) Rows {
	rows := Rows{Offset: r.options.From, Next: min(offset, r.options.To)}
	r.counters.RowsSkipped += rows.Next - rows.Offset
	r.options.From = rows.Next
	return rows
}

// Counters returns what the reader has done since the last call.
func (r *Reader) Counters() Counters {
	counters := r.counters
	r.counters = Counters{}
	return counters
}

// OffsetForTime returns the first offset of a log table's bucket that was committed at or after a time in ms since 1970,
// or else [Table.Offset]. It reads the commit times of at most one row group, or of one sorted file. With an error, the offset is one
// below which all rows are older.
func (t *Table) OffsetForTime(ctx context.Context, def Definition, b Bucket, ms int64) (offset int64, found bool, err error) {
	files := t.files[b]
	later := sort.Search(len(files), func(i int) bool { return files[i].entry.time >= ms })
	if later > 0 {
		f := files[later-1]
		position, err := t.positionForTime(ctx, def, f, ms)
		if err != nil || position < f.entry.rows {
			return f.entry.offset + max(position, f.dead), err == nil, err
		}
		if f.end() < t.startOfFile(b, later) { // the times of the rows in a gap are unknown
			return f.end(), true, nil
		}
	}
	return t.startOfFile(b, later), later < len(files), nil
}

// startOfFile returns the first offset of a bucket's nth file that is not deleted, or [Table.Offset] after the last file.
func (t *Table) startOfFile(b Bucket, n int) int64 {
	if n == len(t.files[b]) {
		return t.Offset(b)
	}
	return t.files[b][n].entry.offset + t.files[b][n].dead
}

func (t *Table) positionForTime(ctx context.Context, def Definition, f *dataFile, ms int64) (int64, error) {
	s, err := t.openScan(ctx, def, f, def.newest().At(nil), true)
	if err != nil {
		return 0, err
	}
	if s.offsets {
		return s.countBefore(ctx, ms)
	}
	for s.atGroup() > 0 {
		if _, highest := s.bounds(timeField); highest >= ms {
			break
		}
		s.skipGroup()
	}
	for s.position < f.entry.rows {
		part, err := s.next(ctx)
		if err != nil {
			return 0, err
		}
		if at, _ := slices.BinarySearch(part.times, ms); at < len(part.times) {
			return part.position + int64(at), nil
		}
	}
	return f.entry.rows, nil
}
