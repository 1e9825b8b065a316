package sqlwrite

import (
	"context"
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// maxSliceKeys bounds the keys that are looked up and changed at once. A slice has fewer if their rows need too much memory.
const maxSliceKeys = 1 << 14

// keyedChange is one attempt at a [byKey] statement. The statement's values are its given rows. It works through them in slices: it
// looks up the keys of a slice, and writes the keys that no later slice has. So its memory does not depend on the width of the rows.
type keyedChange struct {
	*byKey
	write           *atomicWrite
	assignedColumns []string
	// states has each key by its encoding.
	states map[string]*keyState
	// rows counts the given rows, and done the given rows of the finished slices.
	rows, done int64
	sliceKeys  int64
	// counts has the number of changed rows for each set of parameters.
	counts []int64
	// leavesKeys is set once a key is known to stay as it is.
	leavesKeys bool
}

// keyState is what the given rows so far have done to a key.
type keyState struct {
	// lastRow is the number of the last given row with the key.
	lastRow int64
	// lastSet is the last set of parameters that has changed the key, or -1.
	lastSet int
	// inserted is the given row that has inserted the key, if that was in an earlier slice.
	inserted arrow.RecordBatch
}

// keySlice is some given rows, with the stored rows of their keys.
type keySlice struct {
	given, stored arrow.RecordBatch
	// current has the position of each key's row among the stored rows and then the given ones.
	current map[*keyState]int32
	// changed has that position for each key that the slice writes, and assignedFrom the given row with its assigned values.
	changed, assignedFrom []int32
}

// survey reads the given rows once, which checks their values and finds the last row of each key. It returns a source of the same
// rows, which converts them again only if they fill several batches.
func (c *keyedChange) survey(given rowSource) (rowSource, error) {
	var only arrow.RecordBatch
	err := given(func(rows arrow.RecordBatch) error {
		only = nil
		if c.rows == 0 {
			only = rows
		}
		if err := context.Cause(c.write.ctx); err != nil {
			return err
		}
		return c.write.keys.eachKey(rows, func(key []byte, _ int) error {
			c.states[string(key)] = &keyState{lastRow: c.rows, lastSet: -1}
			c.rows++
			return nil
		})
	})
	if only == nil {
		return given, err
	}
	return func(visit func(arrow.RecordBatch) error) error { return visit(only) }, err
}

// run gives the write its rows, and returns the number of changed ones for each set of parameters.
func (c *keyedChange) run(given rowSource, session Session, sets int) ([]int64, error) {
	w := c.write
	isWhole, err := w.service.o.Tables.Access.BeginWholeRead(w.ctx, w.table)
	if err != nil {
		return nil, err
	}
	c.counts = make([]int64, sets)
	c.sliceKeys = maxSliceKeys
	err = given(func(rows arrow.RecordBatch) error {
		if err := session.Admit(w.ctx, rows); err != nil {
			return err
		}
		return c.changeAll(rows)
	})
	if err != nil {
		return nil, err
	}
	if c.rows > 1 && !isWhole(w.ctx) { // the commit does not check the keys that it leaves as they are
		return nil, conflict(w.table)
	}
	if c.deletes && slices.Max(c.counts) > 0 {
		w.service.o.Tables.Access.AuditDelete(w.ctx, w.table.Name)
	}
	return c.counts, nil
}

var errSliceTooLarge = errors.New("the stored rows of a slice need more memory than is reserved")

// changeAll divides a batch of given rows into slices whose stored rows fit the reserved memory.
func (c *keyedChange) changeAll(given arrow.RecordBatch) error {
	w := c.write
	for from := int64(0); from < given.NumRows(); {
		keys := min(c.sliceKeys, given.NumRows()-from)
		limit := w.memory.allowance()
		if keys > 1 {
			limit = min(limit, largeRowsBytes)
		}
		slice := &keySlice{given: given.NewSlice(from, from+keys)}
		size, err := c.lookUp(slice, limit)
		switch {
		case err == nil:
			err = c.change(slice)
			from += keys
			if size < largeRowsBytes/4 {
				c.sliceKeys = min(2*c.sliceKeys, maxSliceKeys)
			}
		case !errors.Is(err, errSliceTooLarge):
		case keys == 1 || limit < largeRowsBytes: // only now, since a lookup holds memory that the holders of this may need
			err = w.memory.cover(w.ctx, limit+1)
		default:
			err = nil
			c.sliceKeys = max(keys/4, 1)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lookUp sets the stored rows of a slice, and returns their bytes. Above limit, it fails with errSliceTooLarge.
func (c *keyedChange) lookUp(slice *keySlice, limit int64) (size int64, _ error) {
	w := c.write
	var parts []arrow.RecordBatch
	err := w.eachCurrent(slice.given, func(stored arrow.RecordBatch) error {
		if stored.NumRows() == 0 {
			return nil
		}
		if len(c.assigned) == 0 { // then their other values are not needed
			stored = arrowcast.Pad(project(stored, identityOf(w.table)), w.table.Newest().Schema)
		}
		size += sizeOf(stored)
		if size > limit {
			return errSliceTooLarge
		}
		kept, _, err := arrowbatch.Clone(stored)
		parts = append(parts, kept)
		return err
	})
	if err != nil {
		return 0, err
	}
	// Rows that earlier slices have inserted come last, and so replace what others have stored since. The commit finds that conflict.
	isAdded := map[*keyState]bool{}
	err = w.keys.eachKey(slice.given, func(key []byte, _ int) error {
		if state := c.states[string(key)]; state.inserted != nil && !isAdded[state] {
			isAdded[state] = true
			parts = append(parts, state.inserted)
		}
		return nil
	})
	slice.stored = arrowbatch.Concatenate(w.table.Newest().Schema, parts)
	return size, err
}

// change applies the given rows of a slice, and writes the keys that are then final.
func (c *keyedChange) change(slice *keySlice) error {
	keys := c.write.keys
	slice.current = map[*keyState]int32{}
	err := keys.eachKey(slice.stored, func(key []byte, row int) error {
		slice.current[c.states[string(key)]] = int32(row)
		return nil
	})
	if err != nil {
		return err
	}
	if err := keys.eachKey(slice.given, func(key []byte, row int) error { return c.apply(slice, c.states[string(key)], row) }); err != nil {
		return err
	}
	c.done += slice.given.NumRows()
	if err := c.keepInserted(slice); err != nil || len(slice.changed) == 0 {
		return err
	}
	return c.writeChanged(slice)
}

// apply does to a key what one given row of a slice asks for.
func (c *keyedChange) apply(slice *keySlice, state *keyState, row int) error {
	number := c.done + int64(row)
	set := int(number / (c.rows / int64(len(c.counts))))
	position, exists := slice.current[state]
	wasChanged := state.lastSet >= 0
	changes := false
	switch {
	case !exists && wasChanged: // another writer has deleted it since an earlier slice
		return conflict(c.write.table)
	case !exists && c.inserts:
		position = int32(slice.stored.NumRows()) + int32(row)
		slice.current[state] = position
		changes = true
	case !exists:
	case c.deletes:
		changes = !wasChanged
	case len(c.assigned) == 0:
	case state.lastSet == set && c.inserts:
		return errChangedTwice("the row with " + c.write.keys.describe(slice.given, row))
	default:
		changes = state.lastSet != set // a list may have a key twice
	}
	if changes {
		state.lastSet = set
		c.counts[set]++
	}
	if number == state.lastRow && state.lastSet < 0 {
		c.leavesKeys = true
	}
	if number == state.lastRow && state.lastSet >= 0 {
		state.inserted = nil
		slice.changed = append(slice.changed, position)
		slice.assignedFrom = append(slice.assignedFrom, int32(row))
	}
	return nil
}

// keepInserted copies the rows that a finished slice has inserted, if a later slice has their keys again.
func (c *keyedChange) keepInserted(slice *keySlice) error {
	var states []*keyState
	var rows []int32
	for state, position := range slice.current {
		if row := position - int32(slice.stored.NumRows()); row >= 0 && state.lastRow >= c.done {
			states = append(states, state)
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return nil
	}
	kept, err := arrowcast.Take(slice.given, rows)
	if err != nil {
		return err
	}
	for i, state := range states {
		state.inserted = kept.NewSlice(int64(i), int64(i+1))
	}
	return nil
}

// writeChanged adds the final rows of a slice to the write.
func (c *keyedChange) writeChanged(slice *keySlice) error {
	w := c.write
	schema := w.table.Newest().Schema
	all := slice.stored
	if c.inserts {
		all = arrowbatch.Concatenate(schema, []arrow.RecordBatch{slice.stored, slice.given})
	}
	rows, err := arrowcast.Take(all, slice.changed)
	if err != nil {
		return err
	}
	if c.deletes {
		return w.remove(project(rows, identityOf(w.table)))
	}
	values, err := arrowcast.Take(project(slice.given, c.assignedColumns), slice.assignedFrom)
	if err != nil {
		return err
	}
	columns := slices.Clone(rows.Columns())
	for i, name := range c.assignedColumns {
		columns[schema.FieldIndices(name)[0]] = values.Column(i)
	}
	return w.replace(array.NewRecordBatch(schema, columns, rows.NumRows()))
}
