package sqlwrite

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Action is what an UPDATE, DELETE, MERGE or ON CONFLICT does with some of its rows. Their first column has the index of the action.
type Action struct {
	// Removes is set unless it inserts.
	Removes bool `json:"removes,omitempty"`
	// Columns has, for each column of the row that it adds, the index of the values. It is empty for a delete.
	Columns map[string]int `json:"columns,omitempty"`
}

// The [Request.Identity] of a row of a log.
const (
	partitionColumn = "partition" // the id, or -1
	bucketColumn    = "bucket"
	offsetColumn    = "offset"
)

const cardinalityViolation = "21000"

// change takes the rows that a query has computed for its actions.
type change struct {
	command  string
	write    *atomicWrite
	actions  []changeAction
	identity selection
	rows     int64
	log      logChange
}

type changeAction struct {
	removes bool
	added   *selection // may be nil
}

// selection takes some columns of a statement's rows, and converts them.
type selection struct {
	indexes   []int
	schema    *arrow.Schema
	converter *arrowcast.Converter
}

// selectionOf returns a selection whose converter is not set yet.
func selectionOf(input *arrow.Schema, columns map[string]int) (s selection, _ error) {
	var fields []arrow.Field
	for _, name := range slices.Sorted(maps.Keys(columns)) {
		at := columns[name]
		if at < 0 || at >= input.NumFields() {
			return s, invalid("the rows have no column %d", at)
		}
		field := input.Field(at)
		field.Name = name
		fields = append(fields, field)
		s.indexes = append(s.indexes, at)
	}
	s.schema = arrow.NewSchema(fields, nil)
	return s, nil
}

func (s selection) of(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	columns := make([]arrow.Array, len(s.indexes))
	for i, at := range s.indexes {
		columns[i] = rows.Column(at)
	}
	return s.converter.Convert(array.NewRecordBatch(s.schema, columns, rows.NumRows()))
}

func (a *Attempt) openChange(ctx context.Context, t *tablecatalog.Table, r Request, schema *arrow.Schema) (_ *change, err error) {
	s := a.service
	switch {
	case r.SchemaID != t.Newest().ID:
		return nil, conflict(t)
	case schema.NumFields() == 0 || schema.Field(0).Type.ID() != arrow.INT32:
		return nil, invalid("the first column of the rows must be the index of an action")
	}
	c := &change{command: r.Command, log: newLogChange()}
	if err := c.bind(a, t, r, schema); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(r.Actions, func(action Action) bool { return action.Removes }) {
		if err := s.authorizeRemoval(ctx, t); err != nil {
			return nil, err
		}
	}
	if slices.ContainsFunc(r.Actions, func(action Action) bool { return len(action.Columns) == 0 }) {
		s.o.Tables.Access.AuditDelete(ctx, t.Name)
	}
	if !t.Keyed() {
		c.write, err = a.openWrite(ctx, t, t.Newest().Schema)
		return c, err
	}
	if c.write, err = a.openChanges(ctx, t); err != nil {
		return nil, err
	}
	c.write.keys.addReadAt(r.ReadAt)
	return c, nil
}

// authorizeRemoval asks for the rights to update or delete rows.
func (s *Service) authorizeRemoval(ctx context.Context, t *tablecatalog.Table) error {
	if t.Keyed() {
		return s.authorize(ctx, t.Name, auth.Write, auth.Read)
	}
	return s.authorizeRebuild(ctx, t)
}

// bind finds the columns of each action.
func (c *change) bind(a *Attempt, t *tablecatalog.Table, r Request, schema *arrow.Schema) (err error) {
	for _, given := range r.Actions {
		action := changeAction{removes: given.Removes}
		if len(given.Columns) > 0 {
			added, err := selectionOf(schema, given.Columns)
			if err != nil {
				return err
			}
			if added.converter, err = a.newRowConverter(added.schema, t, t.Newest().Schema); err != nil {
				return err
			}
			action.added = &added
		}
		c.actions = append(c.actions, action)
	}
	if len(r.Identity) == 0 && !slices.ContainsFunc(r.Actions, func(a Action) bool { return a.Removes }) {
		return nil
	}
	if c.identity, err = selectionOf(schema, r.Identity); err != nil {
		return err
	}
	var fields []arrow.Field
	for _, name := range []string{partitionColumn, bucketColumn, offsetColumn} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Int64})
	}
	identity := arrow.NewSchema(fields, nil)
	if t.Keyed() {
		key, err := t.Newest().Select(identityOf(t))
		if err != nil {
			return err
		}
		identity = key.Schema
	}
	c.identity.converter, err = arrowcast.Retype(c.identity.schema, identity)
	return err
}

func (c *change) Add(rows arrow.RecordBatch) error {
	positions := make([][]int32, len(c.actions))
	for row, index := range rows.Column(0).(*array.Int32).Values() {
		if index < 0 || int(index) >= len(c.actions) {
			return invalid("the statement has no action %d", index)
		}
		positions[index] = append(positions[index], int32(row))
	}
	for index, action := range c.actions {
		if len(positions[index]) == 0 {
			continue
		}
		taken, err := takeRows(rows, positions[index])
		if err != nil {
			return err
		}
		if err := c.apply(action, taken); err != nil {
			return err
		}
	}
	c.rows += rows.NumRows()
	return nil
}

func (c *change) apply(action changeAction, rows arrow.RecordBatch) (err error) {
	var removed, added arrow.RecordBatch
	if action.removes {
		if removed, err = c.identity.of(rows); err != nil {
			return err
		}
	}
	if action.added != nil {
		if added, err = action.added.of(rows); err != nil {
			return err
		}
	}
	w := c.write
	switch {
	case !w.table.Keyed():
		return c.applyToLog(removed, added)
	case removed == nil && added == nil:
		return invalid("an action must remove or add a row")
	case added == nil:
		return w.remove(removed)
	case removed == nil:
		if err := w.checkAbsent(added); err != nil {
			return err
		}
		return w.replace(added)
	}
	return c.update(removed, added)
}

// update replaces rows. One that gets another key is deleted, and inserted under that.
func (c *change) update(old, rows arrow.RecordBatch) error {
	w := c.write
	oldKeys := rowcodec.NewKeys(old, w.table.Options.PrimaryKey)
	var oldKey []byte
	var moved []int32
	_ = w.keys.eachKey(rows, func(key []byte, row int) error { // which has no error of its own
		oldKey = oldKeys.Append(oldKey[:0], row)
		if !bytes.Equal(key, oldKey) {
			moved = append(moved, int32(row))
		}
		return nil
	})
	if len(moved) == 0 {
		return w.replace(rows)
	}
	left, err := takeRows(old, moved)
	if err != nil {
		return err
	}
	arrived, err := takeRows(rows, moved)
	if err != nil {
		return err
	}
	if err := w.checkAbsent(arrived); err != nil {
		return err
	}
	if err := w.remove(left); err != nil {
		return err
	}
	return w.replace(rows)
}

func (c *change) Finish(cause error) (int64, error) {
	w := c.write
	defer w.close()
	defer c.log.close()
	err := cause
	switch {
	case err != nil:
	case len(c.log.changed) > 0:
		err = c.rebuildLog()
	default:
		err = w.store(c.repeatedKey)
	}
	err = w.service.conflictIfReplaced(w.table, err)
	if err != nil && !MayHaveChanged(err) {
		err = failure(err, noRowChanged, false)
	}
	if err != nil {
		return 0, err
	}
	return c.rows, nil
}

// repeatedKey returns the error for a key that the statement has twice, with the code that PostgreSQL gives its usual cause.
func (c *change) repeatedKey(key string) error {
	if c.command == Update || !slices.ContainsFunc(c.actions, func(a changeAction) bool { return a.removes }) {
		return errRepeatedKey(key)
	}
	return errChangedTwice("the row with " + key)
}

func errChangedTwice(row string) error {
	return invalidAs(cardinalityViolation, "the statement would change %s a second time; give it at most one source row for each", row)
}
