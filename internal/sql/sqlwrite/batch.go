package sqlwrite

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// ErrBatchReadsTable refuses a batch whose executions would each have to see the rows of the earlier ones in a query.
var ErrBatchReadsTable = unsupported("a batch of an INSERT that reads its own table cannot be stored as one statement; " +
	"use ON CONFLICT, or send each by itself. " + noRowStored)

// IsInsert reports whether a text in DuckDB's dialect is one INSERT.
func IsInsert(text string) bool {
	p := newParser(text, false)
	if hasSuccessor(p) {
		return false
	}
	p.skipWith()
	return p.is("insert")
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

// batch is the one write of several executions. The first sets write, and insert if it is a plain INSERT.
type batch struct {
	ctx     context.Context // outlasts the contexts of the executions
	attempt *Attempt
	write   *atomicWrite
	insert  *atomicInsert
}

// PendingRows returns the rows of the earlier executions of a batch, which replace the stored rows of their keys for the next
// execution. It may return nil.
func (a *Attempt) PendingRows() arrow.RecordBatch {
	b := a.batch
	if b == nil || b.write == nil || b.write.pending == nil {
		return nil
	}
	pending, _ := splitChanges(b.write.pending.rows, true)
	return pending
}

// open returns the next execution.
func (b *batch) open(t *tablecatalog.Table, r Request, schema *arrow.Schema) (_ Statement, err error) {
	switch {
	case r.Command != Insert:
		return nil, invalid("the command %.40q cannot be a part of a batch", r.Command)
	case r.ReadsTable:
		return nil, ErrBatchReadsTable
	case b.write != nil && (b.write.table.ID != t.ID || b.write.table.Newest().ID != t.Newest().ID):
		return nil, conflict(b.write.table)
	case len(r.Actions) > 0:
		return b.openChange(t, r, schema)
	case b.write != nil:
		b.insert.converter, err = b.attempt.newRowConverter(schema, t, b.write.schema)
		return &execution{batch: b, add: b.insert.Add}, err
	}
	if b.insert, err = b.attempt.openInsert(b.ctx, t, schema, r.Upserts); err != nil {
		return nil, err
	}
	b.write = b.insert.atomicWrite
	return &execution{batch: b, add: b.insert.Add}, nil
}

// openChange keeps the offsets of the first execution, so the commit checks each key from before any read of it.
func (b *batch) openChange(t *tablecatalog.Table, r Request, schema *arrow.Schema) (Statement, error) {
	c, err := b.attempt.openChange(b.ctx, t, r, schema)
	if err != nil {
		return nil, err
	}
	if b.write == nil {
		b.write = c.write
		if t.Keyed() {
			b.write.pending = newPendingRows(b.write)
		}
	}
	c.write = b.write // its own has taken nothing
	if p := b.write.pending; p != nil {
		p.begin(c.repeatedKey)
	}
	return &execution{batch: b, add: c.Add}, nil
}

func (b *batch) finish(cause error) error {
	w := b.write
	switch {
	case w == nil:
		return cause
	case b.insert != nil:
		_, err := b.insert.Finish(cause)
		return err
	}
	defer w.close()
	err := cause
	if p := w.pending; err == nil && p != nil {
		w.pending = nil
		err = w.add(p.rows)
	}
	if err == nil {
		err = w.store(errChangedTwice)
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
	e.rows += rows.NumRows()
	return e.add(rows)
}

func (e *execution) Finish(cause error) (int64, error) {
	e.batch.write.memory.release() // the next one waits for a worker, whose statement may wait for this
	return e.rows, cause
}

// pendingRows has the latest row of each key that a batch writes to a primary-key table.
type pendingRows struct {
	keys *keyCheck
	// rows has a [changeSchema].
	rows  arrow.RecordBatch
	byKey map[string]pendingRow
	// execution is the number of the running one, and repeated makes its error for a key that it has twice.
	execution int
	repeated  func(key string) error
}

type pendingRow struct {
	position  int32
	execution int
}

func newPendingRows(w *atomicWrite) *pendingRows {
	return &pendingRows{keys: w.keys, rows: arrowbatch.Concatenate(w.schema, nil), byKey: map[string]pendingRow{}}
}

func (p *pendingRows) begin(repeated func(key string) error) {
	p.execution++
	p.repeated = repeated
}

// checkAbsent fails if one of the keys has a row. It may be called on nil.
func (p *pendingRows) checkAbsent(rows arrow.RecordBatch) error {
	if p == nil {
		return nil
	}
	return p.keys.eachKey(rows, func(key []byte, row int) error {
		if earlier, exists := p.byKey[string(key)]; exists && earlier.execution < p.execution {
			return invalidAs(uniqueViolation, "duplicate key: the batch has several rows with %s", p.keys.describe(rows, row))
		}
		return nil
	})
}

// add does not keep the rows.
func (p *pendingRows) add(rows arrow.RecordBatch) error {
	if _, changes := splitChanges(rows, true); changes[0] == arrowbatch.Delete {
		return unsupported("a batch cannot give a row another key; send each statement by itself")
	}
	if sizeOf(p.rows)+sizeOf(rows) > maxPendingBytes {
		return invalidAs("54000", "the rows of a batch take more than %d bytes; send fewer at once", maxPendingBytes)
	}
	known := int32(p.rows.NumRows())
	taken := make([]int32, known, known+int32(rows.NumRows()))
	for i := range taken {
		taken[i] = int32(i)
	}
	err := p.keys.eachKey(rows, func(key []byte, row int) error {
		earlier, exists := p.byKey[string(key)]
		switch {
		case !exists:
			earlier.position = int32(len(taken))
			taken = append(taken, 0)
		case earlier.execution == p.execution:
			return p.repeated(p.keys.describe(rows, row))
		}
		taken[earlier.position] = known + int32(row)
		p.byKey[string(key)] = pendingRow{position: earlier.position, execution: p.execution}
		return nil
	})
	if err != nil {
		return err
	}
	p.rows, err = arrowcast.Take(arrowbatch.Concatenate(p.rows.Schema(), []arrow.RecordBatch{p.rows, rows}), taken)
	return err
}

// maxPendingBytes is small because a worker gets those rows for each execution.
const maxPendingBytes = 16 << 20
