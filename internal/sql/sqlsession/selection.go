package sqlsession

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// selection is a query that needs no worker.
type selection struct {
	*sqlserver.Selection
	plainQuery
	builder    *array.RecordBuilder
	searchPath []string // the session's path when the selection was made
}

// selectionOf returns nil, and no error, for a query that needs a worker. It takes no values for a query that is only described.
func (c *Session) selectionOf(ctx context.Context, st *statement, values []pgtypes.Value) (_ *selection, err error) {
	if st.lookup != nil && slices.Equal(st.lookup.searchPath, c.settings.searchPath) {
		return st.lookup, nil
	}
	from := slices.IndexFunc(st.Tokens, func(t token) bool { return t.Is("from") })
	if !st.Tokens.Begins("select") || from < 0 || readsCatalog(st.Tokens) {
		return nil, nil
	}
	qualified, err := c.qualify(ctx, st.Tokens, from+1)
	if err != nil {
		return nil, err
	}
	s := &selection{plainQuery: plainQueryOf(qualified, values), searchPath: c.settings.searchPath}
	if slices.ContainsFunc(s.counts, func(a argument) bool { return !a.fits(pgtype.Int8OID, st.parameters) }) {
		return nil, nil
	}
	s.Selection, err = c.o.SQL.Select(ctx, s.tokens.String())
	if s.Selection == nil {
		return nil, err
	}
	if len(s.arguments) != s.Parameters().NumFields() {
		return nil, nil
	}
	for i, field := range s.Parameters().Fields() {
		if !s.arguments[i].fits(pgtypes.Of(field).OID, st.parameters) {
			return nil, nil
		}
	}
	s.builder = array.NewRecordBuilder(memory.DefaultAllocator, s.Parameters())
	if s.IsLookup() && len(s.counts) == 0 {
		st.lookup = s
	} else if s.HasFilter() && c.settings.zone != time.UTC && slices.ContainsFunc(s.tokens, dependsOnZone) {
		return nil, nil
	}
	return s, nil
}

// inferTypes gives a type to the parameters that have none.
func (s *selection) inferTypes(parameters []uint32) {
	infer := func(a argument, oid uint32) {
		if a.isParameter() {
			parameters[a.number] = cmp.Or(parameters[a.number], a.cast, oid)
		}
	}
	for i, a := range s.arguments {
		infer(a, pgtypes.Of(s.Parameters().Field(i)).OID)
	}
	for _, a := range s.counts {
		infer(a, pgtype.Int8OID)
	}
}

// dependsOnZone reports whether a token may be, or compute, a time without an offset.
func dependsOnZone(t token) bool {
	return t.Kind == sqllex.String || t.Is("now") || t.Is("current_date") || t.Is("current_timestamp") || t.Is("today")
}

// row returns the values in the types of the columns that they are compared with, or nil if those cannot hold them.
func (s *selection) row(values []pgtypes.Value) arrow.RecordBatch {
	for i, a := range s.arguments {
		if !a.value(values).AppendTo(s.builder.Field(i), s.Parameters().Field(i)) {
			s.builder = array.NewRecordBuilder(memory.DefaultAllocator, s.Parameters())
			return nil
		}
	}
	return s.builder.NewRecordBatch()
}

// mayEscapePattern reports whether a pattern of LIKE may have a backslash, which is an escape character only once a worker has
// rewritten the statement.
func mayEscapePattern(t tokens, values []pgtypes.Value) bool {
	if !slices.ContainsFunc(t, func(each token) bool { return each.Is("like") || each.Is("ilike") }) {
		return false
	}
	return slices.ContainsFunc(t, func(each token) bool { return strings.Contains(each.Text, `\`) }) ||
		slices.ContainsFunc(values, func(v pgtypes.Value) bool { return strings.Contains(v.Text, `\`) })
}

// qualify returns a statement in which the table at an index has its schema, if that is not the default one. A worker
// follows the search path itself.
func (c *Session) qualify(ctx context.Context, t tokens, at int) (tokens, error) {
	if !t.At(at).IsName() || t.At(at+1).Is(".") || (isDefaultPath(c.settings.searchPath) && c.temporary == nil) {
		return t, nil
	}
	namesakes := c.o.Tables.Catalog.Namesakes(ctx, strings.ToLower(t[at].Value()))
	for _, schema := range c.existingSchemas(ctx) {
		names := namesakes
		if schema == protocol.KafkaDatabase {
			topics, err := c.o.Tables.Catalog.ListTables(ctx, flightrpc.ListTables{Database: schema})
			if err != nil {
				return nil, err
			}
			names = topics.Names
		}
		isMeant := func(name string) bool {
			database, table := protocol.SplitName(name)
			return database == schema && strings.EqualFold(table, t[at].Value())
		}
		if slices.ContainsFunc(names, isMeant) {
			prefix := tokens{{Kind: sqllex.Quoted, Text: sqltoken.QuoteName(schema), Gap: " "}, {Text: "."}}
			return slices.Concat(t[:at], prefix, t[at:]), nil
		}
	}
	return t, nil
}

func isDefaultPath(path []string) bool { return len(path) == 1 && path[0] == protocol.DefaultDatabase }

// existingSchemas returns the session's temporary database and its search path, without the schemas that the caller cannot see. It is not nil.
func (c *Session) existingSchemas(ctx context.Context) []string {
	path := c.settings.searchPath
	if c.temporary != nil {
		path = append([]string{c.temporary.Database}, path...)
	}
	if isDefaultPath(path) {
		return path
	}
	visible := c.o.Tables.Catalog.VisibleDatabases(ctx, path)
	isMissing := func(schema string) bool {
		return schema != protocol.DefaultDatabase && !slices.Contains(visible, schema)
	}
	return slices.DeleteFunc(append([]string{}, path...), isMissing)
}
