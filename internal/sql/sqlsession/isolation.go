package sqlsession

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// readSet gives a transaction repeatable reads without a snapshot.
//
// A table's version is taken before its first read, and versions never recur. From the second query on, all versions are compared
// after each read. If none has changed, each table was the same from its first read until now, so all reads saw the state that
// the tables had when the last version was taken. That is their state at the first query, since a table that a later query adds
// must not have changed since then. The first query alone is never refused.
type readSet struct {
	start *tableservice.Moment // when the first query began
	// versions has the version of each table by its full name, or "" if the table has none.
	versions map[string]string
	queries  int
}

func (c *Session) repeatsReads() bool {
	level := c.settings.values[transactionIsolation]
	return level == "repeatable read" || level == "serializable"
}

// noteReads must run before a query reads its tables.
func (c *Session) noteReads(ctx context.Context, t tokens) error {
	if !c.repeatsReads() || t.Begins("show") {
		return nil
	}
	plans := c.o.Tables.Plans
	reads := &c.tx.reads
	isFirst := reads.start == nil
	if isFirst {
		*reads = readSet{start: plans.Moment(ctx), versions: map[string]string{}}
	}
	tables := c.tablesNamed(ctx, t)
	if isFirst || len(tables) > 0 {
		reads.queries++
	}
	for _, name := range tables {
		if _, isKnown := reads.versions[name]; isKnown {
			continue
		}
		version := plans.Version(ctx, name)
		if !isFirst && version != "" && !plans.IsUnchangedSince(ctx, name, reads.start) {
			return changedError(name)
		}
		reads.versions[name] = version
	}
	return nil
}

// checkReads must run after a query has read some rows, and before the client may rely on them.
func (c *Session) checkReads(ctx context.Context) error {
	if c.tx.reads.queries < 2 {
		return nil
	}
	return c.compareVersions(ctx)
}

// checkReadsBeforeWrite also forgets them, since a write takes effect at once and changes the versions.
func (c *Session) checkReadsBeforeWrite() error {
	if c.tx.reads.queries == 0 {
		return nil
	}
	on := c.newCall()
	defer on.cancel(nil)
	err := c.work(on, func() error { return c.compareVersions(on.ctx) })
	if err == nil {
		c.tx.reads = readSet{}
	}
	return err
}

const isolationAdvice = "run the transaction again, read with one query, or use READ COMMITTED"

func changedError(table string) error {
	return Errorf("40001", "could not serialize access, since table %q has changed; %s", table, isolationAdvice)
}

func (c *Session) compareVersions(ctx context.Context) error {
	versions := c.tx.reads.versions
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		if versions[name] == "" {
			return Errorf("40001", "could not serialize access, since a change of %q cannot be ruled out; %s", name, isolationAdvice)
		}
		if c.o.Tables.Plans.Version(ctx, name) != versions[name] {
			return changedError(name)
		}
	}
	return nil
}

// tablesNamed returns the full names of the tables and topics that a query may read, also through plain views. It may return others.
func (c *Session) tablesNamed(ctx context.Context, t tokens) (tables []string) {
	path := append(slices.Clone(c.existingSchemas(ctx)), protocol.DefaultDatabase)
	schemasOf := map[string][]string{} // by a table's name in lower case
	for i, each := range t {
		before := t.At(i - 1)
		name := strings.ToLower(each.Value())
		switch {
		case (each.Is("query") || each.Is("query_table")) && t.At(i+1).Is("("): // whose tables have no token
			tables = append(tables, name+"()")
		case each.Kind == sqllex.Symbol, t.At(i + 1).Is("."):
		case before.Is(".") && t.At(i-2).Is("main"):
			schemasOf[name] = append(schemasOf[name], "main", protocol.DefaultDatabase)
		case before.Is("."):
			schemasOf[name] = append(schemasOf[name], t.At(i-2).Value())
		case slices.ContainsFunc([]string{"from", "join", "table", "only", "pivot", "unpivot", "summarize", ",", "("}, before.Is):
			schemasOf[name] = append(schemasOf[name], path...)
		}
		if each.IsName() && before.Is(".") && t.At(i-2).Value() == protocol.KafkaDatabase {
			tables = append(tables, protocol.KafkaDatabase+"."+each.Value())
		}
	}
	if slices.Contains(path, protocol.KafkaDatabase) { // any name may mean a topic
		tables = append(tables, protocol.KafkaDatabase+".*")
	}
	catalog := c.o.Tables.Catalog
	pending := slices.DeleteFunc(catalog.Namesakes(ctx, slices.Collect(maps.Keys(schemasOf))...), func(full string) bool {
		database, table := protocol.SplitName(full)
		return !slices.ContainsFunc(schemasOf[strings.ToLower(table)], func(schema string) bool { return strings.EqualFold(schema, database) })
	})
	seen := map[string]bool{}
	for len(pending) > 0 {
		name := protocol.FullName(pending[0])
		pending = pending[1:]
		if seen[name] {
			continue
		}
		seen[name] = true
		tables = append(tables, name)
		if view := catalog.PlainView(ctx, name); view != nil {
			pending = append(pending, view.Sources...)
		}
	}
	return tables
}
