package sqlwrite

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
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

var errNotByKey = invalid("without a SQL worker, UPDATE, DELETE and ON CONFLICT need a primary key, all of whose columns they name")

// keyedChange works out what one attempt does with each key.
type keyedChange struct {
	*byKey
	write *atomicWrite
	// given has the statement's rows, with all columns of the table. stored has those that the table has for their keys.
	given, stored arrow.RecordBatch
	byEncoding    map[string]*keyState
	touched       []*keyState
}

// keyState is the row of a key after the statement's rows so far.
type keyState struct {
	// row is its position among the stored rows and then the given ones.
	row int32
	// assignedFrom is such a position too, from which it has the assigned columns.
	assignedFrom int32
	isDeleted    bool
	// lastSet is the last set of parameters that has changed it, or -1.
	lastSet int
}

func (i *insertion) changeByKey(ctx context.Context, s *Service, session Session, sets [][]pgtypes.Value) ([]int64, error) {
	t, columns, err := i.into.find(ctx, s, session)
	if err != nil {
		return nil, i.decline(err)
	}
	assigned, err := i.byKey.check(t, columns)
	if err == nil && !tablecatalog.HasLocks(s.o.Meta.View()) {
		err = errUpgrading
	}
	if err != nil {
		return nil, i.decline(err)
	}
	if i.byKey.deletes || len(assigned) > 0 {
		if err := s.authorizeRemoval(ctx, t); err != nil {
			return nil, err
		}
	}
	w, err := s.openChanges(ctx, t)
	if err != nil {
		return nil, err
	}
	defer w.close()
	c := &keyedChange{byKey: i.byKey, write: w, byEncoding: map[string]*keyState{}}
	if c.given, err = i.allRows(t, columns, session, sets); err != nil {
		return nil, i.decline(failure(err, noRowChanged, false))
	}
	counts, err := c.run(session, len(sets), assigned)
	if err != nil && !MayHaveChanged(err) {
		return nil, failure(err, noRowChanged, false)
	}
	return counts, err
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

// allRows returns the statement's values as rows of a table. Unless it inserts them, their other columns mean nothing.
func (i *insertion) allRows(t *tablecatalog.Table, columns []arrow.Field, session Session, sets [][]pgtypes.Value) (arrow.RecordBatch, error) {
	var parts []arrow.RecordBatch
	last, err := i.convert(columns, session, sets, func(rows arrow.RecordBatch) error {
		parts = append(parts, rows)
		return nil
	})
	if err != nil {
		return nil, err
	}
	schema := t.Newest().Schema
	converter, err := arrowcast.Retype(last.Schema(), arrowcast.Subset(schema, last.Schema()))
	if i.byKey.inserts {
		converter, err = newRowConverter(last.Schema(), t, schema)
	}
	if err != nil {
		return nil, err
	}
	rows, err := converter.Convert(arrowbatch.Concatenate(last.Schema(), append(parts, last)))
	if err != nil {
		return nil, err
	}
	return arrowcast.Pad(rows, schema), nil
}

func (c *keyedChange) run(session Session, sets int, assigned []string) ([]int64, error) {
	w := c.write
	if err := session.Admit(w.ctx, c.given); err != nil {
		return nil, err
	}
	isWhole, err := w.service.o.Tables.Access.BeginWholeRead(w.ctx, w.table)
	if err != nil {
		return nil, err
	}
	if err := c.lookUp(); err != nil {
		return nil, err
	}
	if c.given.NumRows() > 1 && !isWhole(w.ctx) { // the commit does not check the keys that it leaves as they are
		return nil, conflict(w.table)
	}
	counts := make([]int64, sets)
	rowsPerSet := int(c.given.NumRows()) / sets
	err = w.keys.eachKey(c.given, func(key []byte, row int) error {
		hasChanged, err := c.apply(key, row, row/rowsPerSet)
		if hasChanged {
			counts[row/rowsPerSet]++
		}
		return err
	})
	if err != nil || len(c.touched) == 0 {
		return counts, err
	}
	if err := c.writeTouched(assigned); err != nil {
		return nil, err
	}
	return counts, w.store(errChangedTwice)
}

// lookUp sets stored, and the state of those keys.
func (c *keyedChange) lookUp() error {
	w := c.write
	var parts []arrow.RecordBatch
	var size int64
	var failed error
	err := w.keys.eachStored(c.given, func(stored arrow.RecordBatch) {
		if len(c.assigned) == 0 { // then their other values are not needed
			stored = arrowcast.Pad(project(stored, identityOf(w.table)), w.table.Newest().Schema)
		}
		size += sizeOf(stored)
		if size > maxInsertedBytes {
			failed = invalidAs("54000", "the rows of its keys take more than %d bytes; change fewer at once", maxInsertedBytes)
			return
		}
		kept, _, err := arrowbatch.Clone(stored)
		parts = append(parts, kept)
		failed = cmp.Or(failed, err)
	})
	if err = cmp.Or(err, failed); err != nil {
		return err
	}
	c.stored = arrowbatch.Concatenate(w.table.Newest().Schema, parts)
	return w.keys.eachKey(c.stored, func(key []byte, row int) error {
		c.byEncoding[string(key)] = &keyState{row: int32(row), assignedFrom: int32(row), lastSet: -1}
		return nil
	})
}

// apply does to a key what one of the given rows asks for.
func (c *keyedChange) apply(key []byte, row, set int) (hasChanged bool, _ error) {
	position := int32(c.stored.NumRows()) + int32(row)
	state := c.byEncoding[string(key)]
	switch {
	case state == nil && c.inserts:
		state = &keyState{row: position, lastSet: -1}
		c.byEncoding[string(key)] = state
	case state == nil, state.isDeleted, !c.deletes && len(c.assigned) == 0:
		return false, nil
	case state.lastSet == set && c.inserts:
		return false, errChangedTwice("the row with " + c.write.keys.describe(c.given, row))
	case state.lastSet == set: // a list has the key twice
		return false, nil
	}
	if state.lastSet < 0 {
		c.touched = append(c.touched, state)
	}
	state.lastSet = set
	state.assignedFrom = position
	state.isDeleted = c.deletes
	return true, nil
}

// writeTouched adds the last state of each changed key to the write.
func (c *keyedChange) writeTouched(assigned []string) error {
	w := c.write
	schema := w.table.Newest().Schema
	all := arrowbatch.Concatenate(schema, []arrow.RecordBatch{c.stored, c.given})
	var kept, from []int32
	for _, state := range c.touched {
		kept = append(kept, state.row)
		from = append(from, state.assignedFrom)
	}
	rows, err := arrowcast.Take(all, kept)
	if err != nil {
		return err
	}
	if c.deletes {
		w.service.o.Tables.Access.AuditDelete(w.ctx, w.table.Name)
		return w.remove(project(rows, identityOf(w.table)))
	}
	values, err := arrowcast.Take(project(all, assigned), from)
	if err != nil {
		return err
	}
	columns := slices.Clone(rows.Columns())
	for i, name := range assigned {
		columns[schema.FieldIndices(name)[0]] = values.Column(i)
	}
	return w.replace(array.NewRecordBatch(schema, columns, rows.NumRows()))
}
