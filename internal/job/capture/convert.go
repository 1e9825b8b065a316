package capture

import (
	"errors"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

var (
	errNoKey        = errors.New("the change lacks its key")
	errOtherColumns = errors.New("the change has other columns than the catalog")
)

// rowConverter turns the stream's rows into changes. It owns the buffers for that, and is used by one goroutine.
type rowConverter struct {
	texts   [][]byte
	scratch []byte
	memory  arena
	hash    pgsource.RowHash
}

// convert returns the n changes for a row of the stream: an upsert, a delete, or both if the key has changed.
func (c *rowConverter) convert(r *mapping, row *pgsource.RowChange, timeMs int64) (changes [2]change, n int, err error) {
	if !r.agrees {
		return changes, 0, errOtherColumns
	}
	l := r.layout
	c.texts = slices.Grow(c.texts[:0], len(l.columns))[:len(l.columns)]
	if l.isMultiset() {
		return c.convertMultiset(r, row, timeMs)
	}
	oldKey := ""
	if len(row.Old) > 0 {
		clear(c.texts)
		for _, field := range l.key {
			c.texts[field] = r.fixed[field]
			if at := r.positions[field]; at >= 0 {
				c.texts[field] = row.Old[at].Text
			}
		}
		if err := c.convertTexts(l); err != nil {
			return changes, 0, err
		}
		oldKey = l.keyOf(c.scratch)
	}
	if len(row.New) > 0 {
		upsert := &changes[0]
		upsert.omitted = c.collectTexts(r, row)
		if err := c.convertTexts(l); err != nil {
			return changes, 0, err
		}
		upsert.row = c.memory.copy(c.scratch)
		n++
		if oldKey == "" || oldKey == l.keyOf(upsert.row) {
			return changes, n, nil
		}
		if upsert.omitted != nil {
			upsert.movedFrom = oldKey
		}
	}
	if oldKey == "" {
		return changes, 0, errNoKey
	}
	changes[n] = l.deletion(oldKey, timeMs)
	return changes, n + 1, nil
}

// collectTexts puts the new values into texts, and returns the fields that are omitted, or nil.
func (c *rowConverter) collectTexts(r *mapping, row *pgsource.RowChange) (omitted []byte) {
	for field, at := range r.positions {
		c.texts[field] = nil
		switch {
		case at < 0:
			c.texts[field] = r.fixed[field]
		case !row.New[at].IsUnchanged:
			c.texts[field] = row.New[at].Text
		case len(row.Old) > 0 && row.Old[at].Text != nil: // a large key, or REPLICA IDENTITY FULL
			c.texts[field] = row.Old[at].Text
		default:
			if omitted == nil {
				omitted = make([]byte, flightrpc.OmittedBytes(len(r.positions)))
			}
			bitutil.SetBit(omitted, field)
		}
	}
	return omitted
}

// convertTexts turns texts into the row in scratch.
func (c *rowConverter) convertTexts(l *layout) (err error) {
	for _, field := range l.key {
		if c.texts[field] == nil {
			return errNoKey
		}
	}
	c.scratch, err = l.appendRow(c.scratch[:0], c.texts)
	return err
}

// convertMultiset is [rowConverter.convert] for a multiset. An update that changes no captured value has no changes.
func (c *rowConverter) convertMultiset(r *mapping, row *pgsource.RowChange, timeMs int64) (changes [2]change, n int, err error) {
	l := r.layout
	if len(row.New) > 0 {
		if err := c.hashTexts(r, row); err != nil {
			return changes, 0, err
		}
		if err := c.convertTexts(l); err != nil {
			return changes, 0, err
		}
		changes[0].row = c.memory.copy(c.scratch)
		n++
	}
	if len(row.Old) == 0 {
		return changes, n, nil
	}
	if err := c.hashTexts(r, &pgsource.RowChange{New: row.Old}); err != nil {
		return changes, 0, err
	}
	key := multisetKey(string(c.texts[l.key[0]]), 0)
	if n > 0 && key == l.keyOf(changes[0].row) {
		return changes, 0, nil
	}
	changes[n] = l.deletion(key, timeMs)
	return changes, n + 1, nil
}

// hashTexts puts the new values and their hash into texts.
func (c *rowConverter) hashTexts(r *mapping, row *pgsource.RowChange) error {
	if omitted := c.collectTexts(r, row); omitted != nil {
		return errNoKey
	}
	r.layout.setHash(c.texts, &c.hash)
	return nil
}
