package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// A transaction loses its rows maxTransactionIdle after its last write. It takes no further write once it is older than
	// maxTransactionAge, or has more than maxTransactionBytes.
	maxTransactionIdle  = 10 * time.Minute
	maxTransactionAge   = time.Hour
	maxTransactionBytes = 1 << 30
	// firstWriteAttempts is how often a transaction's first statement runs if it meets conflicts. Nothing depends on it yet.
	firstWriteAttempts = 3

	activeTransaction    = "25001"
	serializationFailure = "40001"
)

// AutocommitAdvice ends the refusal of something that does not fit a transaction.
const AutocommitAdvice = "Commit between them, or let each write take effect at once with SET autocommit_writes = on, " +
	"or with the connection option -c autocommit_writes=on"

// The refusals of what does not fit a [Transaction].
var (
	ErrSecondWrite = invalidAs(activeTransaction, "a transaction, query or batch can have only one write, or several on one table that are "+
		"INSERT, COPY, or UPDATE or DELETE with constants by the primary key. "+AutocommitAdvice)
	ErrReadOfWritten = invalidAs(activeTransaction, "a transaction, query or batch cannot read what it has written, since that takes "+
		"effect only at its commit. "+AutocommitAdvice)
)

var (
	errRolledBack = tableservice.Errorf(tableservice.Aborted, "the transaction was rolled back")
	errIdle       = invalidAs("25P03", "the transaction has neither written nor committed for %s, so its writes were dropped", maxTransactionIdle)
	errLong       = invalidAs("54000", "a transaction takes writes for %s, and until it has %d bytes of rows; commit more often, or send one COPY",
		maxTransactionAge, maxTransactionBytes)
)

// SnapshotFunc returns the offsets at which a transaction reads a table. They are empty if the table had no bucket, and nil if the
// transaction reads its newest rows.
type SnapshotFunc func(ctx context.Context, table string) ([]protocol.BucketOffset, error)

// Isolation says which changes of others are a conflict, beside those to a transaction's own rows since it has read them.
type Isolation struct {
	// Snapshot may be nil. With one, a row that has changed since is a conflict.
	Snapshot SnapshotFunc
	// IsSerializable makes that hold also for the rows of its table that a transaction reads and leaves as they are.
	IsSerializable bool
}

// Transaction holds the rows of several statements on one table, and stores all of them at its commit. Until then it has no lock, and
// nobody sees them. Its methods are for one goroutine, and the last call must be [Transaction.Commit] or [Transaction.Rollback].
type Transaction struct {
	service   *Service
	ctx       context.Context
	cancel    context.CancelCauseFunc
	isolation Isolation
	began     time.Time

	// mu is held during each call, and by the timer while it drops the rows. All locks of a statement are taken under it.
	mu    sync.Mutex
	idle  *time.Timer
	batch *batch
	// ended says why it has no rows any more.
	ended error
}

// Begin returns a transaction that ends with ctx at the latest, and commits with the rights of its session.
func (s *Service) Begin(ctx context.Context, isolation Isolation) *Transaction {
	t := &Transaction{service: s, isolation: isolation, began: time.Now()}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	t.reset()
	t.idle = time.AfterFunc(maxTransactionIdle, func() { t.end(errIdle) })
	return t
}

func (t *Transaction) reset() {
	a := t.service.firstAttempt()
	a.batch = &batch{ctx: t.ctx, attempt: a, transaction: t}
	t.batch = a.batch
}

// Run calls run, which opens one statement with its attempt. If ctx ends meanwhile, so does the transaction. After another error it
// can go on if [Transaction.Version] is the same as before.
func (t *Transaction) Run(ctx context.Context, run func(context.Context, *Attempt) error) error {
	return t.run(ctx, firstWriteAttempts, run)
}

// runOnce is [Transaction.Run] for a statement that cannot be repeated.
func (t *Transaction) runOnce(ctx context.Context, run func(context.Context, *Attempt) error) error {
	return t.run(ctx, 1, run)
}

func (t *Transaction) run(ctx context.Context, attempts int, run func(context.Context, *Attempt) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended != nil {
		return t.ended
	}
	w := t.batch.write
	if w != nil && (w.bytes > maxTransactionBytes || time.Since(t.began) > maxTransactionAge) {
		return errLong
	}
	t.idle.Stop()
	defer t.idle.Reset(maxTransactionIdle)
	defer context.AfterFunc(ctx, func() { t.cancel(context.Cause(ctx)) })()
	for attempt := 1; ; attempt++ {
		err := run(ctx, t.batch.attempt)
		t.batch.attempt.memory.release()
		if err == nil || w != nil {
			return asSerializationFailure(err)
		}
		_ = t.batch.finish(err) // which only repeats that error
		t.reset()
		if !isConflict(err) || attempt == attempts {
			return asSerializationFailure(err)
		}
	}
}

func asSerializationFailure(err error) error {
	last, is := errors.AsType[*conflictError](err)
	if !is {
		return err
	}
	return errConcurrentChange(last.table)
}

func errConcurrentChange(t *tablecatalog.Table) error {
	err := tableservice.Errorf(tableservice.Aborted, "could not serialize access, since others have changed table %q or the same rows of it; "+
		"run the transaction again. %s", t.Name, noRowChanged)
	return codedError{code: serializationFailure, err: err}
}

// IsEmpty reports whether no statement has succeeded yet.
func (t *Transaction) IsEmpty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.batch.write == nil
}

// Version changes whenever the transaction takes rows, also those of a statement that then fails.
func (t *Transaction) Version() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.batch.version
}

// HasRead reports whether a statement's result may have depended on stored rows, other than by a duplicate key.
func (t *Transaction) HasRead() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.batch.changesRows || t.batch.logChange != nil
}

// Table returns the full name of the table that it writes to, or "" if it is empty.
func (t *Transaction) Table() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w := t.batch.write; w != nil {
		return w.table.Name
	}
	return ""
}

// Memory estimates the bytes that it holds between two statements. No budget of this package covers them.
func (t *Transaction) Memory() (bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.batch.write
	switch {
	case w == nil || t.ended != nil:
		return 0
	case w.pending != nil:
		return w.pending.memory() + w.keys.reads.bytes
	case w.keys != nil:
		bytes = min(w.keys.keys*pendingKeyOverhead, sortedKeyBytes) + w.keys.reads.bytes
	}
	if !w.isStaged {
		bytes += w.bytes + int64(len(w.held)*w.schema.NumFields())*columnOverhead
	}
	return bytes
}

// Commit returns once the rows are durable. If it fails, none is stored, unless [MayHaveChanged] holds for the error. A conflict
// has the code 40001. The session must still have all rights that its statements needed.
func (t *Transaction) Commit() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.idle.Stop()
	if t.ended != nil {
		return t.ended
	}
	t.ended = errRolledBack
	defer t.cancel(nil)
	b := t.batch
	cause := context.Cause(t.ctx)
	if cause == nil && b.write != nil {
		cause = cmp.Or(auth.Recheck(t.ctx), t.service.checkColumnsRemain(b.write.table))
	}
	err := b.finish(cause)
	if coded, ok := errors.AsType[codedError](err); ok && coded.code == uniqueViolation && b.insert != nil && b.insert.hasRestarted {
		return errConcurrentChange(b.write.table)
	}
	return asSerializationFailure(err)
}

// checkColumnsRemain returns a conflict if a table was dropped, or one of its columns dropped or renamed. Rows are stored by the
// names of their columns, so their values could otherwise reach another one.
func (s *Service) checkColumnsRemain(former *tablecatalog.Table) error {
	present, err := s.successor(former)
	switch {
	case isMissing(err):
		return conflict(former)
	case err != nil:
		return err
	case present.ID != former.ID && !present.HasColumnsOf(former):
		return conflict(former)
	}
	now, err := s.o.Catalog.ByID(former.ID)
	if isMissing(err) { // only its successor is left
		return nil
	}
	if err != nil {
		return err
	}
	was := former.Newest()
	named, err := now.Newest().Select(arrowcast.Names(was.Schema))
	if err != nil || !slices.Equal(named.Fields, was.Fields) {
		return conflict(former)
	}
	return nil
}

// Rollback drops the rows, unless they are committed. It may be repeated.
func (t *Transaction) Rollback() {
	t.idle.Stop()
	t.end(errRolledBack)
}

func (t *Transaction) end(cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended != nil {
		return
	}
	t.ended = cause
	t.cancel(cause)
	_ = t.batch.finish(cause) // which only repeats that error
	if w := t.batch.write; w != nil {
		w.held = nil
		w.pending = nil
	}
}

// snapshotOf returns the offsets from which a table's rows must be unchanged, or nil if there is no snapshot. It may be called on nil.
func (t *Transaction) snapshotOf(table *tablecatalog.Table) ([]protocol.BucketOffset, error) {
	if t == nil || t.isolation.Snapshot == nil {
		return nil, nil
	}
	offsets, err := t.isolation.Snapshot(t.ctx, table.Name)
	if err == nil && len(offsets) > 0 && offsets[0].Bucket.Table != uint64(table.ID) {
		return nil, conflict(table)
	}
	return offsets, err
}

// checkUnchanged fails if one of the keys has changed since the snapshot, so that its lookup would not give the snapshot's row.
// A serializable transaction checks them again at its commit. It may be called on nil.
func (t *Transaction) checkUnchanged(w *atomicWrite, keys rowSource) error {
	if t == nil || t.isolation.Snapshot == nil {
		return nil
	}
	err := keys(func(rows arrow.RecordBatch) error {
		if _, err := w.keys.watch(rows); err != nil || !t.isolation.IsSerializable {
			return err
		}
		return w.keys.eachKey(rows, func(key []byte, _ int) error {
			w.keys.reads.add(key)
			return nil
		})
	})
	if err != nil {
		return err
	}
	return w.keys.checkUnchanged(keys)
}
