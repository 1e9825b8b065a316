package sqlwrite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	noRowStored  = "No row was stored"
	noRowChanged = "No row was changed"
	// noneOfTheRows ends an error once a statement has taken rows. Programs read the number from it.
	noneOfTheRows = "Rows stored before that: 0"
)

// atomicWrite stores all rows of a statement, or none. If they make one batch for one bucket, it appends that. Any others go
// through a [load].
type atomicWrite struct {
	service *Service
	attempt *Attempt
	ctx     context.Context
	table   *tablecatalog.Table
	// schema describes the held and staged rows. With hasChanges it is a [changeSchema].
	schema     *arrow.Schema
	hasChanges bool
	// keys makes the write depend on the stored keys. It is nil if the rows are appended or merged, whatever the table has.
	keys   *keyCheck
	memory *reservation
	rows   int64
	// bytes is the size of all rows, and largestBytes the size of the largest batch.
	bytes, largestBytes int64

	// The rows are held until they are too many for a batch. From then on they are all staged.
	held     []arrow.RecordBatch
	isStaged bool
	// load is nil until the statement stages its rows or locks its table.
	load *load
	// pending, unless it is nil, takes the rows until the end of a [batch].
	pending *pendingRows
}

// openWrite checks a statement that adds rows with some of a table's columns. The write must be closed.
func (a *Attempt) openWrite(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema) (*atomicWrite, error) {
	s := a.service
	if err := s.authorize(ctx, t.Name, auth.Write); err != nil {
		return nil, err
	}
	if err := s.checkWritable(t); err != nil {
		return nil, err
	}
	if err := s.o.Tables.Access.AwaitInterruptedLoads(ctx, t.Name); err != nil {
		return nil, failure(err, noRowStored, false)
	}
	if err := s.checkNoStoppedLoad(t); err != nil {
		return nil, err
	}
	if a.lock != nil && a.lock.target.ID != t.ID {
		return nil, conflict(t)
	}
	return &atomicWrite{service: s, attempt: a, ctx: ctx, table: t, schema: schema, memory: a.memory, load: a.lock}, nil
}

// checkNoStoppedLoad refuses new rows for a table that has a part of a load, since they may be the client's retry.
func (s *Service) checkNoStoppedLoad(t *tablecatalog.Table) error {
	stopped := s.stoppedLoads(t)
	if len(stopped) == 0 {
		return nil
	}
	return invalidAs("42000", "table %q has only a part of an earlier INSERT or COPY. %s", t.Name, s.stoppedAdvice(t.Name, stopped[0]))
}

// openChanges is [Attempt.openWrite] for a statement that replaces and deletes rows of a primary-key table.
func (a *Attempt) openChanges(ctx context.Context, t *tablecatalog.Table) (*atomicWrite, error) {
	w, err := a.openWrite(ctx, t, changeSchema(t.Newest().Schema))
	if err == nil {
		w.hasChanges = true
		w.keys = a.service.newKeyCheck(ctx, t)
	}
	return w, err
}

// replace takes rows with all columns of the table.
func (w *atomicWrite) replace(rows arrow.RecordBatch) error { return w.add(asInserts(rows)) }

func asInserts(rows arrow.RecordBatch) arrow.RecordBatch {
	return withChanges(rows, bytes.Repeat([]byte{arrowbatch.Insert}, int(rows.NumRows())))
}

// remove takes the [identityOf] rows.
func (w *atomicWrite) remove(keys arrow.RecordBatch) error {
	rows := arrowcast.Pad(keys, w.table.Newest().Schema)
	return w.add(withChanges(rows, bytes.Repeat([]byte{arrowbatch.Delete}, int(rows.NumRows()))))
}

// identityOf returns the columns that the delete of a row has.
func identityOf(t *tablecatalog.Table) []string {
	key := t.Options.PrimaryKey
	if version := t.Options.VersionColumn; version != "" && !slices.Contains(key, version) {
		return append(slices.Clone(key), version)
	}
	return key
}

// add takes rows with the write's schema, and does not keep them.
func (w *atomicWrite) add(rows arrow.RecordBatch) error {
	if rows.NumRows() == 0 {
		return nil
	}
	if p := w.pending; p != nil {
		if p.fits(rows) || p.execution > 1 {
			return p.add(rows)
		}
		if err := w.endPending(); err != nil { // a single statement can have any size
			return err
		}
	}
	size := sizeOf(rows)
	w.bytes += size
	w.largestBytes = max(w.largestBytes, size)
	if err := w.reserve(size); err != nil {
		return err
	}
	w.rows += rows.NumRows()
	if w.keys != nil {
		if err := w.keys.add(rows); err != nil {
			return err
		}
	}
	if !w.isStaged && w.bytes <= routing.BatchBytes {
		kept, _, err := arrowbatch.Clone(rows)
		if err == nil {
			w.held = append(w.held, kept)
		}
		return err
	}
	if err := w.stageHeld(); err != nil {
		return err
	}
	return w.load.add(rows)
}

// reserve waits for the memory to work on the rows so far, and on a batch of some bytes.
func (w *atomicWrite) reserve(batchBytes int64) error {
	return w.memory.cover(w.ctx, max(batchBytes, min(w.bytes, routing.BatchBytes)))
}

// flush returns once the rows so far take no memory.
func (w *atomicWrite) flush() error {
	if w.rows == 0 {
		return nil
	}
	if err := w.stageHeld(); err != nil {
		return err
	}
	return w.load.explain(w.load.writer.Flush())
}

func sizeOf(rows arrow.RecordBatch) (size int64) {
	if m, err := arrowbatch.NewMessage(rows, arrowbatch.None); err == nil { // which copies no values, and counts only a slice's own values
		return int64(m.Size())
	}
	return arrowbatch.MaxBytes
}

// heldRows returns the held rows as one batch.
func (w *atomicWrite) heldRows() arrow.RecordBatch {
	w.held = []arrow.RecordBatch{arrowbatch.Concatenate(w.schema, w.held)}
	return w.held[0]
}

// eachBatch is a [rowSource], once all rows are held or durably staged.
func (w *atomicWrite) eachBatch(visit func(arrow.RecordBatch) error) error {
	if !w.isStaged {
		return visit(w.heldRows())
	}
	ctx := auth.WithoutSession(w.ctx)
	staged := stagedRows{first: w.load.first, count: w.rows}
	return w.load.explain(w.service.readLog(ctx, w.load.staged, staged, func(rows arrow.RecordBatch, _ int64) error { return visit(rows) }))
}

func (w *atomicWrite) beginLoad() {
	if w.load == nil {
		w.load = w.service.newLoad(w.ctx, w.table)
	}
}

// stageHeld creates the staged table, unless it exists.
func (w *atomicWrite) stageHeld() error {
	if w.isStaged {
		return nil
	}
	w.beginLoad()
	if err := w.load.stage(w.table, w.schema, w.hasChanges); err != nil {
		return err
	}
	w.isStaged = true
	if len(w.held) == 0 {
		return nil
	}
	rows := w.heldRows()
	w.held = nil
	return w.load.add(rows)
}

// stageAll returns once the staged table has all rows, and releases their memory. The holder of the table's lock may need that
// memory while this statement waits for the lock.
func (w *atomicWrite) stageAll() error {
	if err := w.stageHeld(); err != nil {
		return err
	}
	defer w.memory.release()
	return w.load.endStaging(w.rows)
}

// close drops the rows, unless they are committed.
func (w *atomicWrite) close() {
	w.memory.release()
	if w.keys != nil {
		w.keys.close()
	}
	if w.load != nil {
		w.load.close()
	}
}

// errNoBatch says that rows for one bucket need a load after all.
var errNoBatch = errors.New("the changes do not fit one batch")

// store has stored nothing if it fails, unless [MayHaveChanged] holds for its error. repeated makes the error for a key that
// the statement has twice.
func (w *atomicWrite) store(repeated func(key string) error) error {
	if w.rows == 0 {
		return w.service.confirmUnchanged(w.ctx, w.table)
	}
	to, isOneBatch := w.onlyBucket()
	if !isOneBatch {
		if w.load == nil && w.bytes <= smallRowsBytes {
			w.load = w.service.newSmallLoad(w.ctx, w.table, string(arrowbatch.EncodeSchema(w.schema)))
		}
		if err := w.stageAll(); err != nil {
			return err
		}
	}
	if w.keys != nil {
		key, err := w.keys.repeatedKey(w.eachBatch)
		if err != nil {
			return err
		}
		if key != "" {
			return repeated(key)
		}
	}
	if isOneBatch {
		if err := w.appendBatch(to); !errors.Is(err, errNoBatch) {
			return err
		}
		if err := w.stageAll(); err != nil {
			return err
		}
	}
	return w.commitLoad()
}

// commitLoad waits for its memory before it takes the lock, for which all other writers may wait.
func (w *atomicWrite) commitLoad() error {
	if _, err := w.load.awaitLock(); err != nil {
		return err
	}
	if err := w.reserve(w.largestBytes); err != nil {
		return err
	}
	if w.keys == nil && w.load.updatedKeys == nil { // no check depends on the stored rows, so the commit can take the lock
		return w.load.commit(w.rows)
	}
	if err := w.load.lock(); err != nil {
		return err
	}
	if w.keys != nil {
		if err := w.keys.checkCommit(w.eachBatch); err != nil {
			return err
		}
	}
	if err := w.load.checkKeysRemain(w.eachBatch); err != nil {
		return err
	}
	return w.load.commit(w.rows)
}

// onlyBucket returns the bucket of held rows that make one batch.
func (w *atomicWrite) onlyBucket() (_ routing.Target, isOneBatch bool) {
	if w.isStaged || (w.keys != nil && !w.keys.reads.isEmpty()) { // a bucket checks only the keys of the batch
		return routing.Target{}, false
	}
	rows, _ := splitChanges(w.heldRows(), w.hasChanges)
	router := routing.New(w.table.Options)
	groups, err := router.Route(rows)
	if err != nil || len(groups) > 1 {
		return routing.Target{}, false
	}
	messages, err := router.Split(groups[0].Rows, w.table.Newest().Schema)
	return groups[0].Target, err == nil && len(messages) == 1
}

// appendBatch needs no load, since a bucket stores a batch whole or not at all.
func (w *atomicWrite) appendBatch(to routing.Target) error {
	s := w.service
	if err := w.awaitWritable(); err != nil {
		return err
	}
	ctx, leave, err := s.commits.enter(w.ctx)
	if err != nil {
		return err
	}
	defer leave()
	rows, changes := splitChanges(w.heldRows(), w.hasChanges)
	writer, err := s.openWriter(ctx, w.table, rows.Schema(), nil)
	if err != nil {
		return err
	}
	var unsent error
	if w.keys == nil {
		unsent = writer.Write(ctx, tableservice.Input{Rows: rows})
	} else {
		unsent = writer.WriteIfUnchanged(ctx, to, rows, changes, w.keys.since[to], w.lockName())
	}
	writer.EndOfInput()
	unconfirmed := writer.Close()
	err = cmp.Or(unconfirmed, unsent)
	kind := tableservice.KindOf(err)
	switch {
	case err == nil:
		return nil
	case flightrpc.HasReason(err, flightrpc.ReasonConflict):
		return conflict(w.table)
	case tableservice.IsPartlyStored(err), unconfirmed != nil && kind != tableservice.Invalid && kind != tableservice.NotLeader:
		return failure(err, unknownOutcome(w.rows), true)
	case w.keys != nil && w.rows > 1 && (errors.Is(err, arrowbatch.ErrTooLarge) || flightrpc.HasReason(err, flightrpc.ReasonTooLarge)):
		return errNoBatch
	}
	if t, _ := s.o.Catalog.ByID(w.table.ID); t != nil && t.Lifecycle.Phase == tablecatalog.Retired {
		return conflict(w.table)
	}
	return err
}

func (w *atomicWrite) lockName() string {
	if w.load == nil {
		return ""
	}
	return w.load.name
}

// awaitWritable returns once a batch would not wait at its bucket, where a cancel could no longer tell its outcome.
func (w *atomicWrite) awaitWritable() error {
	s := w.service
	if w.keys != nil {
		if err := w.keys.checkTable(); err != nil {
			return err
		}
	}
	if w.load != nil {
		_, err := w.load.awaitLock()
		if err == nil && w.keys == nil {
			err = w.load.unlock() // such a batch does not name the lock
		}
		return err
	}
	if w.table.Keyed() && tablecatalog.LockHolder(s.o.Meta.View(), w.table.ID) != "" {
		w.memory.release() // the holder may need it
		l := s.newLoad(w.ctx, w.table)
		defer l.close()
		_, err := l.awaitLock()
		return err
	}
	_, err := s.unpaused(w.ctx, w.table)
	return err
}

// openWriter returns a writer that stays with a table, whatever gets its name. routed may be nil.
func (s *Service) openWriter(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema, routed func(flightrpc.Routed)) (*tableservice.Writer, error) {
	put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{t.Name}}
	return s.o.Tables.Writes.OpenWriter(ctx, put, schema, tableservice.WriterOptions{Table: t.ID, Routed: routed})
}

// unpaused returns a table as it is once no rebuild has paused its writes. It fails with a conflict if one has replaced it.
func (s *Service) unpaused(ctx context.Context, t *tablecatalog.Table) (*tablecatalog.Table, error) {
	for {
		now, err := s.o.Catalog.ByID(t.ID)
		switch {
		case err != nil:
			return nil, err
		case now.Lifecycle.Phase == tablecatalog.Retired:
			return nil, conflict(t)
		case !now.Lifecycle.Phase.IsPaused():
			return now, nil
		}
		if err := s.o.Tables.Writes.AwaitUnpaused(ctx, t.ID); err != nil {
			return nil, err
		}
	}
}
