package sqlsession

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableName is a table as a statement names it. schema may be empty.
type tableName struct{ schema, table string }

// nameAt reads the name that begins some tokens, without that of the catalog. It is empty if there is none.
func nameAt(t tokens) (name tableName) {
	for t.At(0).IsName() || t.At(0).Kind == sqllex.String {
		name = tableName{schema: name.table, table: t.Next().Value()}
		if !t.Take(".") {
			break
		}
	}
	return name
}

var (
	// A table follows each of tableKeywords. After one of listKeywords it also follows a comma, until one of clauseKeywords.
	tableKeywords  = []string{"from", "join", "using", "table", "only", "lateral", "pivot", "unpivot", "pivot_wider", "pivot_longer", "summarize"}
	listKeywords   = []string{"from", "join", "using"}
	clauseKeywords = []string{"select", "where", "group", "having", "order", "window", "values", "set", "returning", "conflict"}
)

// namesRead returns the names in the places of a statement where a table is read. Some may be of subqueries, functions or columns.
func namesRead(t tokens) (names []tableName) {
	isList := []bool{false} // for each open parenthesis
	expectsTable := false
	for i, each := range t {
		last := len(isList) - 1
		isKeyword := each.Kind == sqllex.Word && !t.At(i-1).Is(".") && !t.At(i-1).Is("as")
		isPlace := expectsTable
		expectsTable = false
		switch {
		case each.Is("("), each.Is("["):
			expectsTable = isPlace && each.Is("(")
			isList = append(isList, expectsTable)
		case each.Is(")"), each.Is("]"):
			isList = isList[:max(last, 1)]
		case each.Is(","):
			expectsTable = isList[last]
		case each.Is("from") && t.At(i-1).Is("distinct"), each.Is("using") && t.At(i+1).Is("(") && isList[last]: // columns follow
		case isKeyword && slices.ContainsFunc(tableKeywords, each.Is):
			expectsTable = true
			isList[last] = isList[last] || slices.ContainsFunc(listKeywords, each.Is)
		case isKeyword && slices.ContainsFunc(clauseKeywords, each.Is):
			isList[last] = false
		case isPlace:
			if name := nameAt(t[i:]); name.table != "" {
				names = append(names, name)
			}
		}
	}
	return names
}

// computesNames reports whether a statement may read tables for which it has no token.
func computesNames(t tokens) bool {
	for i, each := range t {
		if (each.Is("query") || each.Is("query_table")) && t.At(i+1).Is("(") {
			return true
		}
	}
	return false
}

// tablesNamed returns the full names of the tables and topics that some names may mean, and for a plain view those that it reads.
func (c *Session) tablesNamed(ctx context.Context, names []tableName) (tables []string) {
	if len(names) == 0 {
		return nil
	}
	path := append(slices.Clone(c.existingSchemas(ctx)), protocol.DefaultDatabase)
	schemasOf := map[string][]string{} // by a table's name in lower case
	for _, name := range names {
		schemas := []string{name.schema}
		switch {
		case c.temporaryNames().mayHide(name):
			continue
		case name.schema == "", name.schema == "tidemark":
			schemas = append(schemas, path...)
		case name.schema == "main":
			schemas = append(schemas, protocol.DefaultDatabase)
		}
		if slices.Contains(schemas, protocol.KafkaDatabase) {
			tables = append(tables, protocol.KafkaDatabase+"."+name.table)
		}
		lower := strings.ToLower(name.table)
		schemasOf[lower] = append(schemasOf[lower], schemas...)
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
		if view := catalog.PlainView(ctx, name); view != nil {
			pending = append(pending, view.Sources...)
		} else {
			tables = append(tables, name)
		}
	}
	return tables
}
