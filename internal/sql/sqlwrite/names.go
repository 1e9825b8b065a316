package sqlwrite

import (
	"context"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// name is how a statement names a schema, table or column.
type name struct {
	text     string
	isQuoted bool
}

func (n name) matches(stored string) bool {
	return n.text == stored || (!n.isQuoted && strings.EqualFold(n.text, stored))
}

// tableName has a table's name, after the name of its schema if the statement gives one.
type tableName []name

func (t tableName) table() name { return t[len(t)-1] }

// schemas returns the schemas in which the table is looked for.
func (t tableName) schemas(session Session) (schemas []name) {
	if len(t) > 1 {
		return t[:1]
	}
	for _, schema := range append(slices.Clone(session.SearchPath), protocol.DefaultDatabase) {
		schemas = append(schemas, name{text: schema, isQuoted: true})
	}
	return schemas
}

// schemaForNew returns the one in which CREATE puts the table. A temporary table must name its own.
func (t tableName) schemaForNew(session Session) name {
	schemas := t.schemas(session)
	if len(schemas) > 1 && auth.IsTemporary(schemas[0].text) {
		return schemas[1]
	}
	return schemas[0]
}

// resolve returns the full name of the table that a query would read, except that a name in quotes must have the same case.
// That table may not exist.
func (s *Service) resolve(ctx context.Context, session Session, t tableName) (string, error) {
	namesakes := s.o.Tables.Catalog.Namesakes(ctx, strings.ToLower(t.table().text))
	schemas := t.schemas(session)
	for _, schema := range schemas {
		found := slices.DeleteFunc(slices.Clone(namesakes), func(full string) bool {
			database, table := protocol.SplitName(full)
			return !schema.matches(database) || !t.table().matches(table)
		})
		if len(found) > 0 {
			return onlyOne(found)
		}
	}
	return schemas[len(schemas)-1].text + "." + t.table().text, nil
}

func onlyOne(found []string) (string, error) {
	if len(found) > 1 {
		return "", invalidAs("42P09", "the name could be %s; write it in double quotes", strings.Join(found, " or "))
	}
	return found[0], nil
}

// resolveSchema returns the name of a database, and whether the caller sees it.
func (s *Service) resolveSchema(ctx context.Context, schema name) (_ string, exists bool, _ error) {
	listed, err := s.o.Tables.Catalog.ListDatabases(ctx)
	found := slices.DeleteFunc(listed.Names, func(database string) bool { return !schema.matches(database) })
	if err != nil || len(found) == 0 {
		return schema.text, false, err
	}
	database, err := onlyOne(found)
	return database, true, err
}

// newName returns the full name for a new table. If one exists in another case it returns that, since a query could not tell them apart.
func (s *Service) newName(ctx context.Context, database string, table name) string {
	full := database + "." + table.text
	for _, other := range s.o.Tables.Catalog.Namesakes(ctx, strings.ToLower(table.text)) {
		if strings.EqualFold(other, full) {
			return other
		}
	}
	return full
}

// selectColumns ignores the case of a name that no column has exactly, as queries do.
func selectColumns(all []arrow.Field, names []name) (selected []arrow.Field, _ error) {
	isSelected := map[string]bool{}
	for _, n := range names {
		var found []arrow.Field
		for _, column := range all {
			if column.Name == n.text {
				found = []arrow.Field{column}
				break
			}
			if strings.EqualFold(column.Name, n.text) {
				found = append(found, column)
			}
		}
		if len(found) != 1 {
			return nil, invalidAs("42703", "the table has no column %.100q", n.text)
		}
		if isSelected[found[0].Name] {
			return nil, invalidAs("42701", "column %.100q is named twice", n.text)
		}
		isSelected[found[0].Name] = true
		selected = append(selected, found[0])
	}
	return selected, nil
}

func isMissing(err error) bool { return tableservice.KindOf(err) == tableservice.NotFound }

func isTaken(err error) bool { return tableservice.KindOf(err) == tableservice.Exists }
