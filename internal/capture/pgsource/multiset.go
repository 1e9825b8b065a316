package pgsource

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A table without a usable key can be followed if it has REPLICA IDENTITY FULL. It gets a key of two more columns: a hash of the row's
// captured values, and a number that tells equal rows apart.
const (
	HashColumn       = -100
	HashColumnName   = "_row_hash"
	NumberColumn     = -101
	NumberColumnName = "_row_number"

	hashBytes = 16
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

// RowHash computes what the source does in [Conn.DeclareSorted]. Nulls add nothing, so that a new column leaves the hashes as they are.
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
	return hex.AppendEncode(nil, sum[:hashBytes])
}

// hashSQL uses format, which calls a type's output function as the stream does. A cast to text may not.
func hashSQL(columns []Column) string {
	parts := []string{"''"}
	for _, c := range columns {
		parts = append(parts, fmt.Sprintf(`CASE WHEN num_nulls(t.%[1]s) = 0 THEN '%[2]d:' || replace(format('%%s', t.%[1]s) COLLATE "C", ';', ';;') || ';' END`, Quote(c.Name), c.Number))
	}
	return fmt.Sprintf(`encode(substr(sha256(convert_to(array_to_string(ARRAY[%s], ''), 'UTF8')), 1, %d), 'hex') COLLATE "C"`, strings.Join(parts, ", "), hashBytes)
}

// DeclareSorted begins to read the rows of a multiset whose hash is greater than after. Equal rows may be anywhere in the table, so only
// one snapshot can count them. Call [Conn.Sort] next. After an error, the connection must be closed.
func (c *Conn) DeclareSorted(ctx context.Context, q Query, columns []Column, after string) (Snapshot, error) {
	snapshot, err := c.begin(ctx, q)
	if err != nil {
		return snapshot, err
	}
	list := []string{hashSQL(columns) + " AS " + HashColumnName}
	for _, column := range columns {
		list = append(list, "t."+Quote(column.Name))
	}
	// OFFSET 0 keeps the planner from computing the hash twice.
	sql := fmt.Sprintf("DECLARE sorted NO SCROLL CURSOR WITH HOLD FOR SELECT * FROM (SELECT %s FROM %s t OFFSET 0) hashed WHERE %s > $1 ORDER BY 1",
		strings.Join(list, ", "), q.Table.Quoted(), HashColumnName)
	_, err = c.text(ctx, sql, after)
	return snapshot, err
}

// Sort has the source read the table once, into temporary files, and ends the transaction. It takes as long as that does, so it
// has no deadline.
func (c *Conn) Sort(ctx context.Context) error {
	return c.pg.Exec(ctx, "SET LOCAL statement_timeout = 0; COMMIT").Close()
}

// FetchSorted visits up to n further rows, each with its hash before the columns. visit must not keep the values.
func (c *Conn) FetchSorted(ctx context.Context, n int, visit func(values [][]byte)) error {
	return c.eachRow(ctx, fmt.Sprintf("FETCH %d FROM sorted", n), nil, visit)
}
