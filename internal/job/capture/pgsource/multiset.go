package pgsource

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
)

// A table without a usable key can be followed if it has REPLICA IDENTITY FULL. It gets a key of two more columns: a hash of the row's
// captured values, and a number that tells equal rows apart.
const (
	HashColumn       = -100
	HashColumnName   = "_row_hash"
	NumberColumn     = -101
	NumberColumnName = "_row_number"

	// HashLength is the length of the text in HashColumn.
	HashLength = 32
)

// IsMultiset reports whether the key is [HashColumn] and [NumberColumn].
func (t *Table) IsMultiset() bool { return slices.Contains(t.Key, HashColumn) }

// HasGeneratedKey reports whether the key has a column that the stream lacks.
func (t *Table) HasGeneratedKey() bool {
	return slices.ContainsFunc(t.Columns, func(c Column) bool { return c.IsGenerated && slices.Contains(t.Key, c.Number) })
}

// needsMultiset is false for a partitioned table without members. That is published as a whole, so PostgreSQL would refuse the
// updates of its next partition, which does not inherit the replica identity.
func (t *Table) needsMultiset() bool {
	lacksKey := len(t.Key) == 0 || t.IsKeyDeferrable || t.HasGeneratedKey() || len(t.WithOtherKey()) > 0
	return lacksKey && t.HasFullIdentity && !t.HasGeneratedIdentity && (!t.IsPartitioned || len(t.Members) > 0)
}

func (t *Table) makeMultiset() {
	const textType, int8Type = 25, 20
	t.Columns = slices.DeleteFunc(t.Columns, func(c Column) bool { return c.Number == RelationColumn })
	t.Columns = append(t.Columns,
		Column{Number: HashColumn, Name: HashColumnName, TypeOID: textType, Modifier: -1},
		Column{Number: NumberColumn, Name: NumberColumnName, TypeOID: int8Type, Modifier: -1})
	t.Key = []int16{HashColumn, NumberColumn}
	t.KeyConstraint = 0
	t.IsKeyDeferrable = false
}

// RowHash computes the value of [HashColumn]. Nulls add nothing, so that a new column leaves the hashes as they are.
type RowHash struct{ input []byte }

// Add takes the next value, in the order of the columns' numbers. text is nil for null.
func (h *RowHash) Add(number int16, text []byte) {
	if text == nil {
		return
	}
	h.input = strconv.AppendInt(h.input, int64(number), 10)
	h.input = append(h.input, ':')
	if bytes.IndexByte(text, ';') >= 0 {
		text = bytes.ReplaceAll(text, []byte(";"), []byte(";;"))
	}
	h.input = append(append(h.input, text...), ';')
}

// Finish returns the hash in hexadecimal, and begins another.
func (h *RowHash) Finish() []byte {
	sum := sha256.Sum256(h.input)
	h.input = h.input[:0]
	return hex.AppendEncode(nil, sum[:HashLength/2])
}

// BeginScan takes the snapshot for [Conn.ContinueScan]. Equal rows may be anywhere in a table, and the stream does not say which of
// them a change was for, so only one snapshot can count them. It holds VACUUM back until the connection is closed.
func (c *Conn) BeginScan(ctx context.Context, q Query) (Snapshot, error) {
	snapshot, err := c.begin(ctx, q)
	if err != nil || !q.needsCursor() {
		return snapshot, err
	}
	return snapshot, c.exec(ctx, fmt.Sprintf("DECLARE scan NO SCROLL CURSOR FOR SELECT %s FROM %s t", q.columnList(), q.Table.Quoted()))
}

func (q Query) needsCursor() bool { return q.KeepsLock || q.Table.HidesSystemColumns }

// ContinueScan is [Conn.Scan] as of that snapshot. Without a cursor, it first gives up the table's lock, so that DDL waits for one call at most.
func (c *Conn) ContinueScan(ctx context.Context, q Query, after Place, visit func(values [][]byte)) (Scanned, error) {
	if q.needsCursor() {
		rows := 0
		err := c.eachRow(ctx, fmt.Sprintf("FETCH %d FROM scan", q.Limit), nil, func(values [][]byte) {
			rows++
			visit(values)
		})
		return Scanned{IsLast: rows < q.Limit}, err
	}
	if err := c.lockAfterSnapshot(ctx, "ROLLBACK TO unlocked; ", q.Table); err != nil {
		return Scanned{}, err
	}
	s := &scan{conn: c, query: q, place: after, step: firstPages, visit: func(values [][]byte) bool {
		visit(values)
		return true
	}}
	err := s.run(ctx)
	return Scanned{Next: s.place, IsLast: !s.isFull}, err
}
