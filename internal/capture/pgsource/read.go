package pgsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// Query selects rows of a table: those of some keys, or else the next ones in the order of the key.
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

	Publication string
	// Check gets the table as the snapshot shows it, or nil if it is gone. Its error ends the read.
	Check func(*Table) error
}

// ErrInvisible means that a transaction of [Query.MustSee] is still not visible.
var ErrInvisible = errors.New("a transaction that has committed is not visible yet; it may be waiting for a synchronous standby")

// Read runs a query in a short transaction of its own, and returns its snapshot. visit must not keep the values.
func (c *Conn) Read(ctx context.Context, q Query, visit func(values [][]byte)) (Snapshot, error) {
	const dataException = "22"
	asText := false
	for try := 0; ; try++ {
		snapshot, err := c.tryRead(ctx, q, asText, visit)
		if rollbackErr := c.exec(ctx, "ROLLBACK"); err == nil {
			err = rollbackErr
		}
		switch {
		case hasCode(err, dataException) && q.Keys != nil && !asText: // a key is no value of its type, as after renaming an enum's label
			asText = true
		case errors.Is(err, ErrInvisible) && try < visibilityTries:
			if err := backoff.Sleep(ctx, time.Millisecond<<try); err != nil {
				return Snapshot{}, err
			}
		default:
			return snapshot, err
		}
	}
}

// tryRead locks before it takes the snapshot, because one that is older than a rewrite would see an empty table.
func (c *Conn) tryRead(ctx context.Context, q Query, asText bool, visit func(values [][]byte)) (Snapshot, error) {
	from := q.Table.Quoted()
	if err := c.exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; LOCK TABLE "+from+" IN ACCESS SHARE MODE"); err != nil {
		return Snapshot{}, err
	}
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return snapshot, err
	}
	if len(snapshot.Unseen(q.MustSee)) > 0 {
		return snapshot, ErrInvisible
	}
	catalog, err := c.catalogOf(ctx, q.Publication, []uint32{q.Table.OID})
	if err != nil {
		return snapshot, err
	}
	if err := q.Check(append(catalog.Tables, nil)[0]); err != nil {
		return snapshot, err
	}
	conditions, arguments := q.conditions(asText)
	if q.Partition != 0 {
		condition, err := c.relationCondition(ctx, q.Partition)
		if err != nil {
			return snapshot, err
		}
		conditions = append(conditions, condition)
	}
	if q.Partition != 0 && q.Table.HasInheritors() { // there are no bounds by which the planner could skip the others
		name, err := c.readableName(ctx, q.Partition)
		if err != nil {
			return snapshot, err
		}
		from = cmp.Or(name, from)
	}
	if err := c.findOperators(ctx, q.Key); err != nil {
		return snapshot, err
	}
	return snapshot, c.eachRow(ctx, q.sql(from, conditions), arguments, visit)
}

// readableName returns what selects the rows of a table that inherits from another, or "" if the user may read those only through that.
func (c *Conn) readableName(ctx context.Context, oid uint32) (string, error) {
	return c.text(ctx, `SELECT 'ONLY ' || c.oid::regclass FROM pg_class c
		WHERE c.oid = $1::oid AND has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE') AND NOT row_security_active(c.oid)`, fmt.Sprint(oid))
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

func (q Query) sql(from string, conditions []string) string {
	columns := make([]string, len(q.Columns))
	for i, name := range q.Columns {
		columns[i] = "t." + Quote(name)
	}
	sql := fmt.Sprintf("SELECT %s FROM %s t", strings.Join(columns, ", "), from)
	if len(conditions) > 0 {
		sql += " WHERE " + strings.Join(conditions, " AND ")
	}
	if q.Keys == nil {
		sql += fmt.Sprintf(" ORDER BY %s LIMIT %d", q.keyList(), q.Limit)
	}
	return sql
}
