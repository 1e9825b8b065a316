package laketable

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Batch is rows of a bucket's log. The lake keeps them until the call that read them returns.
type Batch struct {
	// Rows has all columns of the schema with SchemaID.
	Rows     arrow.RecordBatch
	SchemaID int16
	// Offset is the offset of the first row, and Time the commit time in ms since 1970.
	Offset, Time int64
	// Changes has the change type of each row of a changelog.
	Changes []byte
}

// Source returns the next batch, or io.EOF.
type Source func(context.Context) (Batch, error)

// AppendOptions are the options of [Table.Append].
type AppendOptions struct {
	// Index is required for a primary-key table.
	Index *Index
	// MaxBytes is the size of Arrow data after which no further batch is read. The default is 1 GiB for a log table, which
	// is streamed, and 32 MiB for a primary-key table, whose changes are held in memory.
	MaxBytes int64
}

// Append writes the files that bring a bucket from [Table.Offset] up to the change's To. It skips rows below that offset.
// A log table's source may start later, if rows were trimmed. For a changelog that is an [ErrTrimmed]: use [Table.Replace].
func (t *Table) Append(ctx context.Context, def Definition, b Bucket, source Source, o AppendOptions) (Change, error) {
	if def.keyed() {
		return t.applyChangelog(ctx, def, b, source, o)
	}
	w, err := t.newDataWriter(def, b, defaultFileBytes)
	if err != nil {
		return Change{}, err
	}
	defer w.abort()
	change := t.newChange(def, b)
	change.To, err = readLog(ctx, source, change.From, cmp.Or(o.MaxBytes, 1<<30), func(batch Batch) error {
		return w.write(ctx, batch.Rows, batch.SchemaID, batch.Offset, slices.Repeat([]int64{batch.Time}, int(batch.Rows.NumRows())))
	})
	if err != nil {
		return Change{}, err
	}
	change.Added, err = w.finish(ctx)
	return change, err
}

// readLog passes the rows from an offset on to use, and returns the offset after the last.
func readLog(ctx context.Context, source Source, from, maxBytes int64, use func(Batch) error) (int64, error) {
	for maxBytes > 0 {
		batch, err := source(ctx)
		if err == io.EOF {
			break
		}
		if err != nil {
			return 0, err
		}
		if batch.Rows == nil || batch.Rows.NumRows() <= max(from-batch.Offset, 0) {
			continue
		}
		if batch.Changes != nil && int64(len(batch.Changes)) != batch.Rows.NumRows() {
			return 0, fmt.Errorf("the batch at offset %d has %d changes for %d rows", batch.Offset, len(batch.Changes), batch.Rows.NumRows())
		}
		if skip := from - batch.Offset; skip > 0 {
			batch.Rows = batch.Rows.NewSlice(skip, batch.Rows.NumRows())
			batch.Offset = from
			batch.Changes = batch.Changes[min(int(skip), len(batch.Changes)):]
		}
		if err := use(batch); err != nil {
			return 0, err
		}
		from = batch.Offset + batch.Rows.NumRows()
		maxBytes -= sizeOf(batch.Rows)
	}
	return from, nil
}

// Replace writes the files that make a primary-key table's bucket consist of the source's rows. They have distinct keys
// and reflect the changelog below offset.
func (t *Table) Replace(ctx context.Context, def Definition, b Bucket, source Source, offset int64) (Change, error) {
	if t.Shares(b) {
		return Change{}, errShared
	}
	w, err := t.newDataWriter(def, b, defaultFileBytes)
	if err != nil {
		return Change{}, err
	}
	defer w.abort()
	for {
		batch, err := source(ctx)
		if err == io.EOF {
			break
		}
		if err == nil && batch.Rows != nil && batch.Rows.NumRows() > 0 {
			err = w.write(ctx, batch.Rows, batch.SchemaID, 0, nil)
		}
		if err != nil {
			return Change{}, err
		}
	}
	change := t.newChange(def, b)
	change.To = offset
	change.Removed = t.namesIn(b)
	change.Added, err = w.finish(ctx)
	return change, err
}
