package pgsource

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// Query selects rows of a table. For [Conn.Read], these are the rows with certain keys, or else the next ones in the order of the key.
type Query struct {
	Table *Table
	// Partition, unless it is 0, is the only partition to read.
	Partition uint32
	// Key has the columns of the key, and Columns the names of those to return.
	Key     []Column
	Columns []string
	// Keys and After have the text of each column of the key. Without either, reading begins at the first row.
	Keys  [][]string
	After []string
	Limit int
	// MustSee has committed transactions that the snapshot must show. The stream delivers a commit before queries see it, and
	// long before if it waits for a synchronous standby.
	MustSee []uint32
	// KeepsLock makes DDL wait for all calls of [Conn.ContinueScan].
	KeepsLock bool

	Publication string
	// Check gets the table as the snapshot shows it, or nil if it is gone. Its error ends the read.
	Check func(*Table) error
}

// ErrInvisible means that a transaction of [Query.MustSee] is still not visible.
var ErrInvisible = errors.New("a transaction that has committed is not visible yet; it may be waiting for a synchronous standby")

// Read runs a query in a short transaction of its own, and returns its snapshot. visit must not keep the values.
func (c *Conn) Read(ctx context.Context, q Query, visit func(values [][]byte)) (Snapshot, error) {
	const dataException = "22"
	snapshot, err := c.tryRead(ctx, q, false, visit)
	if hasCode(err, dataException) && q.Keys != nil { // a key is no value of its type, as after renaming an enum's label
		return c.tryRead(ctx, q, true, visit)
	}
	return snapshot, err
}

func (c *Conn) tryRead(ctx context.Context, q Query, asText bool, visit func(values [][]byte)) (Snapshot, error) {
	snapshot, err := c.begin(ctx, q)
	if err == nil {
		err = c.readByKey(ctx, q, asText, visit)
	}
	return snapshot, c.end(ctx, err)
}

// begin starts the transaction of a query, which the caller must end also after an error.
func (c *Conn) begin(ctx context.Context, q Query) (Snapshot, error) {
	snapshot, err := c.lock(ctx, q.Table)
	for try := 0; err == nil && len(snapshot.Unseen(q.MustSee)) > 0; try++ {
		if try == visibilityTries {
			return snapshot, ErrInvisible
		}
		if err := errors.Join(c.exec(ctx, "ROLLBACK"), backoff.Sleep(ctx, time.Millisecond<<try)); err != nil {
			return snapshot, err
		}
		snapshot, err = c.lock(ctx, q.Table)
	}
	if err != nil {
		return snapshot, err
	}
	catalog, err := c.catalogOf(ctx, q.Publication, []uint32{q.Table.OID}, false) // the publication may have thousands of members
	if err != nil {
		return snapshot, err
	}
	return snapshot, q.Check(append(catalog.Tables, nil)[0])
}

// end returns the error of the transaction, or else that of ending it.
func (c *Conn) end(ctx context.Context, err error) error {
	if rollbackErr := c.exec(ctx, "ROLLBACK"); err == nil {
		return rollbackErr
	}
	return err
}

// lock locks before it takes the snapshot, because one that is older than a rewrite would see an empty table. Grants on columns allow
// no LOCK TABLE. Rolling back to the savepoint frees the lock and keeps the snapshot.
func (c *Conn) lock(ctx context.Context, t *Table) (_ Snapshot, err error) {
	const begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SAVEPOINT unlocked; "
	if t.MaySelect {
		err = c.exec(ctx, begin+"LOCK TABLE "+t.Quoted()+" IN ACCESS SHARE MODE")
	} else {
		err = c.lockAfterSnapshot(ctx, begin, t)
	}
	if err != nil {
		return Snapshot{}, err
	}
	return c.Snapshot(ctx)
}

// lockAfterSnapshot runs some statements, and then locks with a query. The files must still be those that the snapshot shows.
func (c *Conn) lockAfterSnapshot(ctx context.Context, first string, t *Table) error {
	if err := c.exec(ctx, first+"SELECT FROM "+t.Quoted()+" LIMIT 0"); err != nil {
		return err
	}
	moved, err := c.text(ctx, "SELECT oid FROM pg_class WHERE oid = ANY ($1::oid[]) AND relkind = 'r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid) "+
		"UNION ALL SELECT $2::oid WHERE $2::oid IS DISTINCT FROM to_regclass($3)", oidsText(t.OIDs()), fmt.Sprint(t.OID), t.Quoted())
	if err == nil && moved != "" {
		return ErrRewritten
	}
	return err
}

func (c *Conn) readByKey(ctx context.Context, q Query, asText bool, visit func(values [][]byte)) (err error) {
	from := q.Table.Quoted()
	conditions, arguments := q.conditions(asText)
	if q.Partition != 0 && !q.Table.HidesSystemColumns {
		var condition string
		from, condition, err = c.selectRelation(ctx, q.Table, q.Partition)
		if err != nil {
			return err
		}
		conditions = append(conditions, condition)
	}
	if err := c.findOperators(ctx, q.Key); err != nil {
		return err
	}
	return c.eachRow(ctx, q.sql(from, conditions), arguments, visit)
}

// selectRelation returns what selects the rows that one relation of a table stores. It names the relation if the user may read that,
// since the planner cannot always skip the others.
func (c *Conn) selectRelation(ctx context.Context, t *Table, oid uint32) (from, condition string, err error) {
	if oid == t.OID {
		return "ONLY " + t.Quoted(), "true", nil
	}
	name, err := c.text(ctx, `SELECT 'ONLY ' || c.oid::regclass FROM pg_class c
		WHERE c.oid = $1::oid AND has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE') AND NOT row_security_active(c.oid)`, fmt.Sprint(oid))
	if err != nil || name != "" {
		return name, "true", err
	}
	condition, err = c.relationCondition(ctx, oid)
	return t.Quoted(), condition, err
}

// relationCondition selects the rows of one relation. Reading a partition through its table needs no rights on the partition,
// and its bounds let the planner skip the others.
func (c *Conn) relationCondition(ctx context.Context, oid uint32) (string, error) {
	condition := fmt.Sprintf("tableoid = %d::oid", oid)
	bounds, err := c.text(ctx, "SELECT pg_get_partition_constraintdef($1::oid)", fmt.Sprint(oid))
	if bounds != "" {
		condition += " AND " + bounds
	}
	return condition, err
}

// findOperators puts the schemas of a key's types on the search path. Without that, a type such as citext would be sorted by
// its own rules, but compared as text.
func (c *Conn) findOperators(ctx context.Context, key []Column) error {
	path := []string{Quote("pg_catalog")}
	for _, column := range key {
		if schema := Quote(column.Base.Schema); !slices.Contains(path, schema) {
			path = append(path, schema)
		}
	}
	if len(path) == 1 {
		return nil
	}
	return c.exec(ctx, "SET LOCAL search_path = "+strings.Join(path, ", "))
}

// keyList returns the key's columns as their base types, since a domain over an enum has no operators.
func (q Query) keyList() string {
	names := make([]string, len(q.Key))
	for i, c := range q.Key {
		names[i] = "t." + Quote(c.Name)
		if c.Base.OID != c.TypeOID {
			names[i] += "::" + c.Base.Quoted()
		}
	}
	return strings.Join(names, ", ")
}

func (q Query) conditions(asText bool) (conditions, arguments []string) {
	var arrays, aliases, values, texts []string
	for i, c := range q.Key {
		if q.Keys == nil {
			values = append(values, fmt.Sprintf("$%d::%s", i+1, c.Base.Quoted()))
			continue
		}
		column := make([]string, len(q.Keys))
		for row, key := range q.Keys {
			column[row] = key[i]
		}
		arguments = append(arguments, arrayText(column))
		arrays = append(arrays, fmt.Sprintf("$%d::text[]", i+1))
		aliases = append(aliases, fmt.Sprintf("k%d", i))
		values = append(values, fmt.Sprintf("wanted.k%d::%s", i, c.Base.Quoted()))
		texts = append(texts, fmt.Sprintf("format('%%s', t.%s)", Quote(c.Name)))
	}
	join := func(parts []string) string { return strings.Join(parts, ", ") }
	wanted := fmt.Sprintf("unnest(%s) wanted (%s)", join(arrays), join(aliases))
	switch {
	case asText:
		return []string{fmt.Sprintf("(%s) IN (SELECT * FROM %s)", join(texts), wanted)}, arguments
	case q.Keys != nil:
		return []string{fmt.Sprintf("(%s) IN (SELECT %s FROM %s)", q.keyList(), join(values), wanted)}, arguments
	case q.After != nil:
		return []string{fmt.Sprintf("(%s) > (%s)", q.keyList(), join(values))}, q.After
	}
	return nil, nil
}

func (q Query) columnList() string {
	columns := make([]string, len(q.Columns))
	for i, name := range q.Columns {
		columns[i] = "t." + Quote(name)
	}
	return strings.Join(columns, ", ")
}

func (q Query) sql(from string, conditions []string) string {
	sql := fmt.Sprintf("SELECT %s FROM %s t", q.columnList(), from)
	if len(conditions) > 0 {
		sql += " WHERE " + strings.Join(conditions, " AND ")
	}
	if q.Keys == nil {
		sql += fmt.Sprintf(" ORDER BY %s LIMIT %d", q.keyList(), q.Limit)
	}
	return sql
}
