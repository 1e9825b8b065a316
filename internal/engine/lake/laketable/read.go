package laketable

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
)

// ReadOptions selects what a [Reader] returns.
type ReadOptions struct {
	// From and To are a range of offsets. To is clamped to [Table.Offset].
	From, To int64
	// Columns is some columns of any version of the schema, or none.
	Columns arrowcast.Version
	// Times asks for the commit times.
	Times bool
	// Filter, if set, skips files and row groups in which no row matches, and in a sorted run all other rows. Its paths are names of Columns.
	Filter *filter.Predicate
	// Count allows [Rows.Counted] in place of rows.
	Count bool
	// Limit, unless it is 0, is the most rows that the caller expects to read. No more of a sorted run are sorted at a time.
	Limit int64
	// Reserve, if set, is called before a row group is fetched or a run is sorted, with the bytes of memory that it takes. The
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
	// Offsets has each row's offset if the filter has skipped rows between them, which happens only in a sorted run.
	Offsets []int64
	// Counted is the number of matching rows in a range without a Batch.
	Counted int64
}

// Counters says what a [Reader] has done. Files and RowGroups include the skipped ones.
type Counters struct {
	Files, FilesSkipped, RowGroups, RowGroupsSkipped, RowsSkipped, BytesRead int64
	// RowsFiltered counts the rows that were given to the filter and are not returned.
	RowsFiltered int64
}

// Reader reads a bucket of a log table in the order of its offsets. It holds one row group. A sorted run is first sorted by its
// offsets, in bounded memory. It is not safe for concurrent use, and must be closed.
type Reader struct {
	table      *Table
	def        Definition
	options    ReadOptions   // From is the next offset
	end        int64         // [Table.Offset]
	passed     int64         // the end of the run before the current one
	metrics    columnMetrics // of the current file, if there is a filter
	runs       []fileRun     // from the current one on
	scan       *scan         // of a file of runs[0], or nil
	sorted     *byOffset     // rows of runs[0], or nil
	suspended  bool
	isReserved bool // for the sorted run that is being read
	newest     *laketypes.Mapping
	counters   Counters
}

// Read returns a reader. It does no I/O.
func (t *Table) Read(def Definition, b Bucket, o ReadOptions) *Reader {
	o.To = min(o.To, t.Offset(b))
	if o.Columns.Schema == nil {
		o.Columns = def.newest().At(nil)
	}
	return &Reader{table: t, def: def, options: o, end: t.Offset(b), runs: runsOf(t.files[b])}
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
	// Err is the error from reading their file. It is [ErrTrimmed] if the table lists none: the rows were trimmed, or a repair has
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
	for len(r.runs) > 0 && r.runs[0].live().To <= from {
		r.passed = r.runs[0].live().To
		r.runs = r.runs[1:]
		r.closeFile()
	}
	if len(r.runs) == 0 {
		return Rows{}, &UnreadableError{Offsets: Range{From: r.passed, To: r.end}, Err: ErrTrimmed}
	}
	run := r.runs[0]
	if from < run.live().From {
		return Rows{}, &UnreadableError{Offsets: Range{From: r.passed, To: run.live().From}, Err: ErrTrimmed}
	}
	read := r.readFile
	if run.isSorted() {
		read = r.readSorted
	}
	rows, err := read(ctx, run)
	if r.scan != nil {
		r.counters.BytesRead += r.scan.file.TakeBytesRead()
	}
	if err != nil {
		r.closeFile()
		if conversion, is := errors.AsType[conversionError](err); is {
			return Rows{}, conversion.error
		}
		if errors.Is(err, ErrTemporaryFile) {
			return Rows{}, err
		}
		return Rows{}, &UnreadableError{Offsets: run.live(), Err: err}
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

// readFile returns rows of an unsorted run, with the types that its file has.
func (r *Reader) readFile(ctx context.Context, run fileRun) (_ Rows, err error) {
	f := run.files[0]
	if r.scan == nil {
		wanted, err := r.wantsFile(ctx, f)
		if err != nil {
			return Rows{}, err
		}
		if !wanted {
			return r.skipTo(run.live().To), nil
		}
		if r.scan, err = r.table.openScan(ctx, r.def, f, r.options.Columns, r.options.Times); err != nil {
			return Rows{}, err
		}
		r.scan.keepStoredTypes()
	}
	s := r.scan
	position := r.options.From - f.entry.offset
	s.seek(position)
	if s.atGroup() > 0 && !r.wantsGroup(s) {
		s.skipGroup()
		return r.skipTo(f.entry.offset + s.position), nil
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
// or else [Table.Offset]. It reads the commit times of at most one row group, or of one sorted run. With an error, the offset is one
// below which all rows are older.
func (t *Table) OffsetForTime(ctx context.Context, def Definition, b Bucket, ms int64) (offset int64, found bool, err error) {
	runs := runsOf(t.files[b])
	later := sort.Search(len(runs), func(i int) bool { return runs[i].first.time >= ms })
	next := t.Offset(b)
	if later < len(runs) {
		next = runs[later].live().From
	}
	if later > 0 {
		r := runs[later-1]
		var older int64
		for _, f := range r.files {
			count, err := t.rowsBefore(ctx, def, f, ms)
			if err != nil {
				return r.live().From, false, err
			}
			older += count
		}
		if older < r.rows || r.live().To < next { // the times of the rows in a gap are unknown
			return r.first.offset + max(older, r.dead), true, nil
		}
	}
	return next, later < len(runs), nil
}

// rowsBefore returns how many rows of a file were committed before a time in ms.
func (t *Table) rowsBefore(ctx context.Context, def Definition, f *dataFile, ms int64) (int64, error) {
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
