package sqlwrite

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// ErrBatchReadsTable refuses a batch whose executions would each have to see the rows of the earlier ones in a query.
var ErrBatchReadsTable = unsupported("a batch of an INSERT that reads its own table cannot be stored as one statement; " +
	"use ON CONFLICT, or send each by itself. " + noRowStored)

// IsInsert reports whether a text in DuckDB's dialect is one INSERT.
func IsInsert(text string) bool {
	p := newParser(text, false)
	p.skipWith()
	return p.is("insert") && !hasSuccessor(p)
}

// Together stores as one statement the rows of all INSERTs that run opens with its attempt. They must have the same text, and
// follow each other. After a conflict, run is called again, and then all its executions share worker.
func (s *Service) Together(ctx context.Context, worker Worker, run func(context.Context, *Attempt) error) error {
	return s.Retry(ctx, worker, func(ctx context.Context, a *Attempt) error {
		a.batch = &batch{ctx: ctx, attempt: a}
		err := run(ctx, a)
		worker.Release()
		return a.batch.finish(err)
	})
}

// batch is the one write of several executions, or of a [Transaction]. All its rows go to one table.
type batch struct {
	ctx     context.Context // outlasts the contexts of the executions
	attempt *Attempt
	// transaction is nil for [Service.Together].
	transaction *Transaction

	// write is nil until the first execution. Its rows are pending, or belong to insert or to logChange.
	write     *atomicWrite
	insert    *atomicInsert
	logChange *change
	// changesRows is set once it has more than plain INSERTs, and isClosed if no other execution can follow.
	changesRows, isClosed bool
	// repeated makes the error for a key that the latest execution has twice.
	repeated func(key string) error
	// version grows whenever the write takes rows.
	version int64
}

// PendingRows returns the rows of the earlier executions of a batch, which replace the stored rows of their keys for the next
// execution. It may return nil.
func (a *Attempt) PendingRows() (arrow.RecordBatch, error) {
	b := a.batch
	if b == nil || b.write == nil || b.write.pending == nil {
		return nil, nil
	}
	p := b.write.pending
	if p.hasDeletes {
		return nil, invalidAs(activeTransaction, "ON CONFLICT with a query, an expression or RETURNING cannot follow a write that has deleted a row "+
			"or given it another key; commit between them")
	}
	rows, err := p.latest()
	if err != nil {
		return nil, err
	}
	values, _ := splitChanges(rows, true)
	return values, nil
}

// open returns the next execution, whose rows a worker computes.
func (b *batch) open(t *tablecatalog.Table, r Request, schema *arrow.Schema) (Statement, error) {
	switch {
	case r.Command != Insert && b.transaction == nil:
		return nil, invalid("the command %.40q cannot be a part of a batch", r.Command)
	case r.Command != Insert && b.write != nil:
		return nil, ErrSecondWrite
	case r.ReadsTable && b.transaction != nil:
		return nil, ErrReadOfWritten
	case r.ReadsTable:
		return nil, ErrBatchReadsTable
	case len(r.Actions) > 0:
		return b.openChange(t, r, schema)
	}
	return b.openInsert(t, schema, r.Upserts)
}

// checkTable fails unless a write to a table can be a part of the batch.
func (b *batch) checkTable(t *tablecatalog.Table) error {
	w := b.write
	switch {
	case w == nil:
		return nil
	case b.isClosed, w.table.ID != t.ID && w.table.Name != t.Name:
		return ErrSecondWrite
	case w.table.ID != t.ID || w.table.Newest().ID != t.Newest().ID:
		return conflict(w.table)
	}
	return nil
}

// openInsert returns an execution of a plain INSERT or COPY. If its keys must be new, a transaction keeps them pending for as long
// as they are few, so that later statements can find and change them.
func (b *batch) openInsert(t *tablecatalog.Table, schema *arrow.Schema, upserts bool) (*execution, error) {
	if err := b.checkTable(t); err != nil {
		return nil, err
	}
	columns, needsNewKeys := storedColumns(t, schema, upserts)
	converter, err := b.attempt.newRowConverter(schema, t, columns)
	if err != nil {
		return nil, err
	}
	switch {
	case b.insert != nil && (b.insert.upserts != upserts || !b.insert.schema.Equal(columns)):
		return nil, ErrSecondWrite
	case b.insert != nil:
	case needsNewKeys && b.transaction != nil:
		_, err = b.openPending(t, errRepeatedKey)
	case b.write != nil:
		return nil, ErrSecondWrite
	default:
		err = b.beginInsert(t, columns, upserts)
	}
	return &execution{batch: b, add: func(rows arrow.RecordBatch) error { return converter.Each(rows, b.addNew) }}, err
}

func (b *batch) beginInsert(t *tablecatalog.Table, columns *arrow.Schema, upserts bool) error {
	insert, err := b.attempt.openInsert(b.ctx, t, columns, upserts)
	if err == nil {
		b.insert = insert
		b.write = insert.atomicWrite
	}
	return err
}

// addNew takes converted rows of a plain INSERT or COPY.
func (b *batch) addNew(rows arrow.RecordBatch) error {
	if p := b.write.pending; p != nil && !b.changesRows && !p.fits(asInserts(rows)) {
		if err := b.streamPending(); err != nil {
			return err
		}
	}
	if b.insert != nil {
		b.version++
		return b.insert.addConverted(rows)
	}
	if err := b.write.checkAbsent(rows); err != nil {
		return err
	}
	return b.write.replace(rows)
}

// streamPending turns the pending rows of plain INSERTs into the first rows of one that can have any size.
func (b *batch) streamPending() error {
	former := b.write
	rows, err := former.pending.latest()
	if err != nil {
		return err
	}
	b.version++
	if err := b.beginInsert(former.table, former.table.Newest().Schema, false); err != nil {
		return err
	}
	former.keys.close()
	values, _ := splitChanges(rows, true)
	return b.insert.Add(values)
}

// openPending begins an execution that depends on the rows of its keys, as the earlier ones have left them.
func (b *batch) openPending(t *tablecatalog.Table, repeated func(key string) error) (*atomicWrite, error) {
	if err := b.checkTable(t); err != nil {
		return nil, err
	}
	if b.write == nil {
		readAt, err := b.transaction.snapshotOf(t)
		if err != nil {
			return nil, err
		}
		w, err := b.attempt.openChanges(b.ctx, t)
		if err != nil {
			return nil, err
		}
		w.keys.isLongLived = true
		if readAt != nil {
			w.keys.addReadAt(readAt)
		}
		w.pending = newPendingRows(w, &b.version)
		b.write = w
	}
	if b.write.pending == nil {
		return nil, errCannotFollow
	}
	b.repeated = repeated
	b.write.pending.begin(repeated)
	return b.write, nil
}

var errCannotFollow = invalidAs(activeTransaction, "a write that depends on the table's rows cannot follow rows that are merged, "+
	"or over %d bytes of rows; commit between them", maxPendingBytes)

// openChange keeps the earliest offset of each bucket, so the commit checks each key from before any read of it.
func (b *batch) openChange(t *tablecatalog.Table, r Request, schema *arrow.Schema) (Statement, error) {
	if err := b.checkTable(t); err != nil {
		return nil, err
	}
	if _, err := b.transaction.snapshotOf(t); err != nil {
		return nil, err
	}
	c, err := b.attempt.openChange(b.ctx, t, r, schema)
	switch {
	case err != nil:
	case t.Keyed():
		c.write, err = b.openPending(t, c.repeatedKey) // its own has taken nothing
		if err == nil {
			c.write.keys.addReadAt(r.ReadAt)
			if b.transaction != nil && b.transaction.isolation.IsSerializable {
				c.write.keys.reads.addTable() // a worker does not tell which rows it has read
			}
			b.changesRows = true
		}
	case r.Command != Insert:
		b.write = c.write
		b.logChange = c
	case b.write == nil:
		err = b.beginInsert(t, t.Newest().Schema, false)
	}
	if err != nil {
		return nil, err
	}
	c.write = b.write
	b.isClosed = r.Command != Insert
	return &execution{batch: b, add: func(rows arrow.RecordBatch) error {
		if !t.Keyed() {
			b.version++
		}
		return c.Add(rows)
	}}, nil
}

// finish commits the batch, or drops it if there is a cause.
func (b *batch) finish(cause error) (err error) {
	w := b.write
	switch {
	case w == nil:
		return cause
	case b.insert != nil:
		_, err = b.insert.Finish(cause)
		return err
	case b.logChange != nil:
		_, err = b.logChange.Finish(cause)
		return err
	}
	defer w.close()
	err = cause
	if err == nil {
		err = w.endPending()
	}
	if err == nil {
		err = w.store(b.repeated)
	}
	err = w.service.conflictIfReplaced(w.table, err)
	if err != nil && !MayHaveChanged(err) {
		return failure(err, noRowChanged, false)
	}
	return err
}

// execution is a [Statement] whose rows wait for the end of its batch.
type execution struct {
	batch *batch
	add   func(arrow.RecordBatch) error
	rows  int64
}

func (e *execution) Add(rows arrow.RecordBatch) error {
	if rows.NumRows() == 0 {
		return nil
	}
	e.rows += rows.NumRows()
	return e.add(rows)
}

func (e *execution) Finish(cause error) (int64, error) {
	e.batch.attempt.memory.release() // the next one waits for a worker, whose statement may wait for this
	return e.rows, cause
}

func (e *execution) flush() error { return e.batch.write.flush() }
