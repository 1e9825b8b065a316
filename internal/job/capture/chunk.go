package capture

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// The bounds of a chunk, beside [pgsource.ChunkTime].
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
	entries []entry
	index   map[string]int // made on demand
	// groups stands for the entries in a chunk of a multiset.
	groups   []equalRows
	snapshot pgsource.Snapshot
	// isOfStandby means that it is not known what the snapshot saw. All changes since the query began then leave the same rows.
	isOfStandby bool
	// rows and bytes were read. last is the key of the last row, or next the place after it. isLast says that none follows.
	rows, bytes int
	last        []string
	next        pgsource.Place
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
	// isNew means that the table lacks the key.
	isNew bool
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
	if !c.isOfStandby && c.snapshot.Sees(xid) {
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

// nextChunkRows returns how many rows to read after a chunk.
func nextChunkRows(rows, bytes int) int {
	return max(min(4*rows, maxChunkRows, rows*(maxChunkBytes/2)/(bytes+1)), 1)
}

// chunkRequest says what to read.
type chunkRequest struct {
	layout *layout
	query  pgsource.Query
	// keys are read instead of a range, unless they are nil. With onlyAbsent, the chunk has just those that the source lacks.
	keys       []string
	onlyAbsent bool
	// place, unless it is nil, is where a range begins in physical order.
	place *pgsource.Place
}

// read returns a [*misfit] for a value that the table cannot hold.
func (r *chunkRequest) read(ctx context.Context, conn *pgsource.Conn) (*chunk, error) {
	l := r.layout
	c := &chunk{layout: l}
	q := r.query
	c.entries = make([]entry, 0, q.Limit)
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
	take := func(values [][]byte) bool {
		isCut = r.keys == nil && c.bytes >= maxChunkBytes
		if isCut || misfitErr != nil {
			return false
		}
		for i, value := range values {
			texts[fields[i]] = value
		}
		row, misfitErr = l.appendRow(row[:0], texts)
		if misfitErr == nil {
			c.entries = append(c.entries, entry{key: l.keyOf(row), row: memory.copy(row)})
			c.bytes += len(row)
		}
		return true
	}
	var err error
	if r.place != nil {
		var scanned pgsource.Scanned
		scanned, err = conn.Scan(ctx, q, *r.place, take)
		c.snapshot = scanned.Snapshot
		c.next = scanned.Next
		c.isLast = scanned.IsLast
	} else {
		c.snapshot, err = conn.Read(ctx, q, func(values [][]byte) { take(values) })
		c.isLast = !isCut && len(c.entries) < q.Limit
	}
	if err := cmp.Or(err, misfitErr); err != nil {
		return nil, err
	}
	c.rows = max(len(c.entries), len(r.keys))
	if len(c.entries) > 0 {
		c.last = l.keyTexts(c.entries[len(c.entries)-1].key)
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
