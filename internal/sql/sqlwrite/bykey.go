package sqlwrite

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// byKey is what a statement with constants does with the row of each of its keys. It needs no worker, since it looks those rows up.
type byKey struct {
	// key has the columns of the condition, or of ON CONFLICT. They must be the primary key, unless there are none.
	key []name
	// inserts adds the row of a key that has none.
	inserts bool
	// A row that exists is deleted, or gets the statement's values in the assigned columns.
	deletes  bool
	assigned []name
}

// selectsRows reports whether it is an UPDATE or DELETE. It may be called on nil.
func (k *byKey) selectsRows() bool { return k != nil && !k.inserts }

// conditionColumns returns the number of constants at the start of a row that are compared, not assigned. It may be called on nil.
func (k *byKey) conditionColumns() int {
	if !k.selectsRows() {
		return 0
	}
	return len(k.key)
}

var errNotByKey = invalid("without a SQL worker, UPDATE, DELETE and ON CONFLICT need a primary key, all of whose columns they name")

func (cw *constantWrite) changeByKey(ctx context.Context, a *Attempt, session Session, sets [][]pgtypes.Value) ([]int64, error) {
	s := a.service
	t, columns, err := cw.into.find(ctx, s, session)
	if err != nil {
		return nil, cw.decline(err)
	}
	assigned, err := cw.byKey.check(t, columns)
	if err != nil {
		return nil, cw.decline(err)
	}
	w, end, err := a.openByKey(ctx, t)
	if err != nil {
		return nil, err
	}
	defer end()
	if cw.byKey.deletes || len(assigned) > 0 {
		if err := s.authorizeRemoval(w.ctx, t); err != nil { // a commit checks the rights of that context again
			return nil, err
		}
	}
	columns = session.assigned(columns, cw.byKey.conditionColumns())
	c := &keyedChange{byKey: cw.byKey, write: w, assignedColumns: assigned, states: map[string]*keyState{}}
	given, err := c.survey(func(visit func(arrow.RecordBatch) error) error { return cw.eachGiven(a, t, columns, sets, visit) })
	if err != nil {
		return nil, cw.refuseOrDecline(err, noRowChanged)
	}
	if err := session.Transaction.checkUnchanged(w, given); err != nil {
		return nil, err
	}
	counts, err := c.run(given, session, len(sets))
	if err == nil && c.leavesKeys { // their lookups may have seen a change since that check, and the commit would not notice it
		err = session.Transaction.checkUnchanged(w, given)
	}
	if err == nil && a.batch == nil {
		err = w.store(errChangedTwice)
	}
	err = s.conflictIfReplaced(t, err)
	if err != nil && !MayHaveChanged(err) {
		return nil, failure(err, noRowChanged, false)
	}
	return counts, err
}

// openByKey is [Attempt.openChanges], or the next execution of the attempt's batch. The caller must call end.
func (a *Attempt) openByKey(ctx context.Context, t *tablecatalog.Table) (w *atomicWrite, end func(), err error) {
	if a.batch == nil {
		w, err = a.openChanges(ctx, t)
		return w, func() { w.close() }, err
	}
	if w, err = a.batch.openPending(t, errChangedTwice); err == nil {
		a.batch.changesRows = true
	}
	return w, a.memory.release, err
}

// check returns the names of the assigned columns, which must be among the given ones.
func (k *byKey) check(t *tablecatalog.Table, given []arrow.Field) (assigned []string, _ error) {
	key, err := selectColumns(t.Newest().Schema.Fields(), k.key)
	if err != nil {
		return nil, err
	}
	isOutsideKey := func(f arrow.Field) bool { return !slices.Contains(t.Options.PrimaryKey, f.Name) }
	if !t.Keyed() || slices.ContainsFunc(key, isOutsideKey) || (len(key) > 0 && len(key) < len(t.Options.PrimaryKey)) {
		return nil, errNotByKey
	}
	if k.selectsRows() && unenforcedKey(key) != nil { // a constant may have another spelling than its row
		return nil, errNotByKey
	}
	fields, err := selectColumns(given, k.assigned)
	for _, f := range fields {
		assigned = append(assigned, f.Name)
	}
	return assigned, err
}

// eachGiven visits the statement's values as rows of a table, a batch at a time. Unless it inserts them, their other columns mean nothing.
func (cw *constantWrite) eachGiven(
	a *Attempt, t *tablecatalog.Table, columns []arrow.Field, sets [][]pgtypes.Value, visit func(arrow.RecordBatch) error,
) error {
	schema := t.Newest().Schema
	take := func(values arrow.RecordBatch) error {
		converter, err := arrowcast.Retype(values.Schema(), arrowcast.Subset(schema, values.Schema()))
		if cw.byKey.inserts {
			converter, err = a.newRowConverter(values.Schema(), t, schema)
		}
		if err != nil {
			return err
		}
		rows, err := converter.Convert(values)
		if err != nil {
			return err
		}
		return visit(arrowcast.Pad(rows, schema))
	}
	last, err := cw.convert(columns, a.now, sets, take)
	if err != nil || last.NumRows() == 0 {
		return err
	}
	return take(last)
}
