package capture

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The bounds of a chunk. Its rows must be fewer than the positions of one message.
const (
	firstChunkRows = 256
	maxChunkRows   = 32 << 10
	maxChunkBytes  = 8 << 20
)

var errOutdated = errors.New("the source's table has changed")

// chunk is some keys with the rows that the source has for them. It starts as of a snapshot, and takes the changes that the
// snapshot did not see. So at its marker, it is as of the same commit as the table.
type chunk struct {
	*layout
	entries  []entry
	index    map[string]int // made on demand
	snapshot pgsource.Snapshot
	// rows and bytes were read. last is the key of the last row, and isLast says that none follows.
	rows, bytes int
	last        []string
	isLast      bool
	// verification is nil in a copy or repair.
	verification *protocol.Verification
}

type entry struct {
	key string
	// row is nil if the source has none.
	row []byte
	// isUnknown marks a row that lacks values. Its key is read again.
	isUnknown bool
}

func (c *chunk) find(key string) (position int, found bool) {
	if c.index == nil {
		c.index = make(map[string]int, len(c.entries))
		for i, e := range c.entries {
			c.index[e.key] = i
		}
	}
	position, found = c.index[key]
	return position, found
}

// apply takes a change of the table.
func (c *chunk) apply(xid uint32, update *change) {
	if c.snapshot.Sees(xid) {
		return
	}
	position, found := c.find(c.keyOf(update.row))
	if !found {
		return
	}
	switch e := &c.entries[position]; {
	case update.isDelete:
		*e = entry{key: e.key}
	case update.omitted == nil:
		*e = entry{key: e.key, row: update.row}
	case update.movedFrom != "" || e.row == nil:
		e.isUnknown = true
	default:
		e.row = c.merge(e.row, update)
	}
}

// chunkRequest says what to read.
type chunkRequest struct {
	layout *layout
	query  pgsource.Query
	// keys are read instead of a range, unless they are nil. With onlyAbsent, the chunk has just those that the source lacks.
	keys       []string
	onlyAbsent bool
}

// read returns a [*misfit] for a value that the table cannot hold.
func (r *chunkRequest) read(ctx context.Context, conn *pgsource.Conn) (*chunk, error) {
	l := r.layout
	c := &chunk{layout: l}
	if r.keys != nil && len(r.keys) == 0 {
		return c, nil
	}
	q := r.query
	q.Check = func(now *pgsource.Table) error {
		if !sameDefinition(q.Table, now) {
			return errOutdated
		}
		return nil
	}
	var fields []int // of each column of the result
	for i, column := range l.columns {
		if i != l.deletedAt && (!r.onlyAbsent || slices.Contains(l.key, i)) {
			fields = append(fields, i)
			q.Columns = append(q.Columns, column.Name)
		}
	}
	for _, key := range r.keys {
		q.Keys = append(q.Keys, l.keyTexts(key))
	}
	var (
		memory    arena
		row       []byte
		isCut     bool
		misfitErr error
	)
	texts := make([][]byte, len(l.columns))
	snapshot, err := conn.Read(ctx, q, func(values [][]byte) {
		isCut = r.keys == nil && c.bytes >= maxChunkBytes
		if isCut || misfitErr != nil {
			return
		}
		for i, value := range values {
			texts[fields[i]] = value
		}
		row, misfitErr = l.appendRow(row[:0], texts)
		if misfitErr == nil {
			c.entries = append(c.entries, entry{key: l.keyOf(row), row: memory.copy(row)})
			c.bytes += len(row)
		}
	})
	if err != nil {
		return nil, err
	}
	if misfitErr != nil {
		return nil, misfitErr
	}
	c.snapshot = snapshot
	c.rows = len(c.entries)
	c.isLast = !isCut && c.rows < q.Limit
	if c.rows > 0 {
		c.last = l.keyTexts(c.entries[c.rows-1].key)
	}
	if r.keys != nil {
		c.addAbsent(r.keys, r.onlyAbsent)
	}
	return c, nil
}

// addAbsent adds the keys for which no row was read. They are compared byte by byte, as the table does, whatever their collation.
func (c *chunk) addAbsent(keys []string, dropOthers bool) {
	var absent []entry
	for _, key := range keys {
		if _, found := c.find(key); !found {
			absent = append(absent, entry{key: key})
			c.index[key] = -1 // a key may be asked for twice
		}
	}
	if dropOthers {
		c.entries = nil
	}
	c.entries = append(c.entries, absent...)
	c.index = nil
}
