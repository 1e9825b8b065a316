package sqlwrite

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// atomicInsert is a plain INSERT or COPY. Its rows do not depend on the table, so after a conflict it needs no new ones.
type atomicInsert struct {
	*atomicWrite
	converter *arrowcast.Converter
	upserts   bool
	// hasRestarted is set once the commit has met a conflict.
	hasRestarted bool
}

// openInsert is [Service.Open] for an INSERT or COPY. Unless it upserts, or the table has a merge rule, the keys must be new.
func (a *Attempt) openInsert(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema, upserts bool) (*atomicInsert, error) {
	columns, needsNewKeys := storedColumns(t, schema, upserts)
	w, err := a.openWrite(ctx, t, columns)
	if err != nil {
		return nil, err
	}
	converter, err := a.newRowConverter(schema, t, columns)
	if err != nil {
		return nil, err
	}
	if needsNewKeys {
		w.keys = a.service.newKeyCheck(ctx, t)
	}
	return &atomicInsert{atomicWrite: w, converter: converter, upserts: upserts}, nil
}

// storedColumns is [insertedColumns], or all columns if the keys must be new.
func storedColumns(t *tablecatalog.Table, given *arrow.Schema, upserts bool) (_ *arrow.Schema, needsNewKeys bool) {
	if t.Keyed() && t.Options.Merge == protocol.MergeLast && !upserts {
		return t.Newest().Schema, true
	}
	return insertedColumns(t, given), false
}

// newRows is a plain INSERT or COPY.
type newRows interface {
	Statement
	// flush returns once the rows so far take no memory, unless they are pending.
	flush() error
}

// openRows is [Attempt.openInsert], or the next execution of the attempt's batch.
func (a *Attempt) openRows(ctx context.Context, t *tablecatalog.Table, schema *arrow.Schema) (newRows, error) {
	if a.batch != nil {
		return a.batch.openInsert(t, schema, false)
	}
	return a.openInsert(ctx, t, schema, false)
}

func (w *atomicInsert) Add(rows arrow.RecordBatch) error {
	if rows.NumRows() == 0 {
		return nil
	}
	return w.converter.Each(rows, w.addConverted)
}

func (w *atomicInsert) addConverted(rows arrow.RecordBatch) error {
	if err := w.add(rows); err != nil || w.keys == nil {
		return err
	}
	err := w.keys.checkAbsent(rows)
	if isConflict(err) { // the rest of the rows must be taken, and the commit notices the same
		w.keys.isOutdated = true
		return nil
	}
	return err
}

func (w *atomicInsert) Finish(cause error) (int64, error) {
	defer w.close()
	err := cause
	if err == nil {
		err = w.storeOrRestart()
	}
	switch {
	case err == nil:
		return w.rows, nil
	case MayHaveChanged(err):
		return 0, err
	case w.rows == 0:
		return 0, failure(err, noRowStored, false)
	}
	return 0, failure(err, noneOfTheRows, false)
}

func errRepeatedKey(key string) error {
	return invalidAs(uniqueViolation, "duplicate key: the statement has several rows with %s", key)
}

func (w *atomicInsert) storeOrRestart() error {
	err := w.service.conflictIfReplaced(w.table, w.store(errRepeatedKey))
	if !isConflict(err) || w.attempt.lock != nil { // then the attempt as a whole is repeated
		return err
	}
	w.hasRestarted = true
	w.memory.release()
	if w.load != nil {
		if err := w.load.unlock(); err != nil {
			return err
		}
	}
	return w.attempt.retryAfter(w.ctx, err, noWorker{}, w.restart)
}

// restart gives the rows to a new statement for the table as it is now, or for its successor. That converts and checks them again.
func (w *atomicInsert) restart(ctx context.Context, a *Attempt) error {
	t, err := w.service.successor(w.table)
	if err != nil {
		return err
	}
	var renames routing.Renames
	if t.ID != w.table.ID {
		var follows bool
		renames, follows = t.Lineage().RenamesSince(w.table.Identity())
		if !follows {
			return errTooManyConflicts
		}
	}
	schema := renames.Schema(w.schema)
	next, err := a.openInsert(ctx, t, schema, w.upserts)
	if err != nil {
		return err
	}
	defer next.close()
	err = w.eachBatch(func(rows arrow.RecordBatch) error {
		return next.Add(array.NewRecordBatch(schema, rows.Columns(), rows.NumRows()))
	})
	if err != nil {
		return err
	}
	return w.service.conflictIfReplaced(t, next.store(errRepeatedKey))
}
