package sqlserver

import (
	"context"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Selection is a statement on a table that the server answers without a worker, in the time zone UTC. It is for one goroutine.
type Selection struct {
	server    *Server
	statement *statement
	ordered   *ordered // nil without ORDER BY, min or max
	// result and parameters mark their extension types, such as UUID.
	result, parameters *arrow.Schema

	// lookup is set if the parameters are the table's primary key. authorized has the rights that opening it took.
	lookup     *tableservice.Lookup
	authorized context.Context
}

// Select returns nil, and no error, for a statement that needs a worker.
func (s *Server) Select(ctx context.Context, query string) (*Selection, error) {
	st, beyond, err := s.analyze(ctx, Query{Text: query})
	var order *ordered
	if beyond != nil && beyond.ordered != nil {
		order = beyond.ordered
		st = order.statement
	} else if err != nil || beyond != nil || st.Table == "" {
		return nil, err
	}
	parameters := slices.Clone(st.parameters)
	for i, f := range parameters {
		if columns, ok := st.table.FieldsByName(f.Name); ok && arrow.TypeEqual(columns[0].Type, f.Type) {
			parameters[i].Metadata = columns[0].Metadata
		}
	}
	selection := &Selection{
		server: s, statement: st, ordered: order, authorized: ctx,
		result: announced(ctx, st.projection.Schema), parameters: announced(ctx, arrow.NewSchema(parameters, nil)),
	}
	if order != nil || !st.isByEquality() {
		return selection, nil
	}
	t := st.definition
	key := t.Options.PrimaryKey
	if len(key) != len(st.parameters) || slices.ContainsFunc(key, func(name string) bool { return !selection.parameters.HasField(name) }) {
		return selection, nil
	}
	database, table := protocol.SplitName(t.Name)
	lookup, err := s.tables.Lookups.OpenLookup(ctx, flightrpc.Lookup{Path: []string{database, table}})
	if err != nil {
		return nil, err
	}
	if lookup.Schema().Equal(st.table) && lookup.MatchKeys(selection.parameters) == nil {
		selection.lookup = lookup
	}
	return selection, nil
}

// isByEquality reports whether a statement selects all rows in which some columns equal its parameters.
func (st *statement) isByEquality() bool {
	if len(st.parameters) == 0 || st.projection.Counts || (st.Limit != nil && *st.Limit == 0) {
		return false
	}
	conditions := make([]string, len(st.parameters))
	for i, f := range st.parameters {
		conditions[i] = `"` + strings.ReplaceAll(f.Name, `"`, `""`) + `" = ?`
	}
	expected, err := filter.Parse(strings.Join(conditions, " AND "))
	return err == nil && expected.String() == st.where.String()
}

// Result returns the columns of the result.
func (s *Selection) Result() *arrow.Schema { return s.result }

// Parameters returns a column for each ?.
func (s *Selection) Parameters() *arrow.Schema { return s.parameters }

// HasFilter reports whether the statement has a WHERE clause.
func (s *Selection) HasFilter() bool { return s.statement.where != nil }

// MayDifferInPostgres reports whether only a worker can give the filter PostgreSQL's meaning, for a row of [Selection.Parameters].
func (s *Selection) MayDifferInPostgres(values arrow.RecordBatch) bool {
	st := s.statement
	switch {
	case s.IsLookup():
		return len(s.keyWarnings(values)) > 0
	case !s.HasFilter():
		return false
	case st.where.MayRoundConstants(st.table):
		return true
	}
	where, ok := st.withValues(values)
	if !ok {
		return true
	}
	comparisons := where.Comparisons()
	return len(st.textTypes.Warnings(comparisons...)) > 0 || slices.ContainsFunc(comparisons, st.comparesJSON)
}

// comparesJSON relies on JSON being the only extension type that is stored as text.
func (st *statement) comparesJSON(c filter.Comparison) bool {
	for i := range st.table.NumFields() {
		if f := st.table.Field(i); strings.EqualFold(f.Name, c.Column) && arrowcast.IsExtension(f) && rowcodec.IsText(f.Type) {
			return true
		}
	}
	return false
}

// NeedsWorkerForKey reports whether the statement is a lookup, and PostgreSQL would also find other spellings of the key.
func (s *Selection) NeedsWorkerForKey(key arrow.RecordBatch) bool {
	return s.IsLookup() && s.statement.textTypes.NeedWorker(s.keyComparisons(key)...)
}

func (s *Selection) keyWarnings(key arrow.RecordBatch) []string {
	return s.statement.textTypes.Warnings(s.keyComparisons(key)...)
}

// keyComparisons has one for each column of a key that has another type in PostgreSQL.
func (s *Selection) keyComparisons(key arrow.RecordBatch) (comparisons []filter.Comparison) {
	for i, column := range key.Columns() {
		if _, isText := s.statement.textTypes[key.ColumnName(i)]; isText {
			comparisons = append(comparisons, filter.Comparison{Column: key.ColumnName(i), Constant: column.ValueStr(0)})
		}
	}
	return comparisons
}

// Scans reports whether the result may have many rows.
func (s *Selection) Scans() bool { return !s.statement.projection.Counts }

// IsLookup reports whether the parameters are the primary key, so that [Selection.Find] can answer.
func (s *Selection) IsLookup() bool { return s.lookup != nil }

// Find returns the row of a key without nulls, if there is one. It checks the rights again. After an error, call [Server.Select]
// again: the table may have changed.
func (s *Selection) Find(ctx context.Context, key arrow.RecordBatch) (arrow.RecordBatch, error) {
	if err := auth.Recheck(s.authorized); err != nil {
		return nil, err
	}
	if s.server.tables.Catalog.IsSourceDropped(s.statement.Table) {
		return nil, tableservice.ErrSchemaChanged
	}
	if err := s.lookup.CheckRead(ctx, append([]string{}, s.statement.projection.Columns...)); err != nil {
		return nil, err
	}
	found, err := s.lookup.Find(ctx, key, 0)
	if err != nil {
		return nil, err
	}
	if found.Release != nil {
		defer found.Release()
	}
	warning.AddAll(ctx, s.keyWarnings(key))
	return s.statement.projection.Apply(found.Rows), nil
}

// IsByKeyOrder reports whether the statement is a page in the order of the primary key, or its min or max. Whether the server
// answers it then does not depend on the size of the table.
func (s *Selection) IsByKeyOrder() bool { return s.ordered != nil && s.ordered.isByKey }

// IsOrdered reports whether the statement has ORDER BY, min or max. Then [Selection.Sort] takes the place of [Selection.Bind].
func (s *Selection) IsOrdered() bool { return s.ordered != nil }

// Sort returns the result for a row of [Selection.Parameters], or nil if those values or the table's rows need a worker.
func (s *Selection) Sort(ctx context.Context, values arrow.RecordBatch, nulls DescendingNulls) (arrow.RecordBatch, error) {
	where, ok := s.statement.withValues(values)
	if !ok {
		return nil, nil
	}
	return s.ordered.result(ctx, where, nulls)
}

// withValues returns the filter, if there is one, for a row of parameters. It reports false if those need a worker.
func (st *statement) withValues(values arrow.RecordBatch) (_ *filter.Expr, ok bool) {
	if st.where == nil {
		return nil, true
	}
	bound, err := st.where.Bind(values, 0)
	if err != nil || st.mayDifferInWorker(bound) || len(bound.String()) > filter.MaxBytes {
		return nil, false
	}
	return bound, true
}

// Bind returns the producer of the result for a row of [Selection.Parameters], or nil if those values need a worker.
func (s *Selection) Bind(values arrow.RecordBatch) Producer {
	where, ok := s.statement.withValues(values)
	if !ok {
		return nil
	}
	return s.server.scan(s.statement, where)
}

// ReadNewestRows says whether the selection may see a part of a capture's transaction, or of a view's round. By default it may not.
func (s *Selection) ReadNewestRows(isAllowed bool) { s.statement.readsNewestRows = isAllowed }

// ReadAt makes the next result have the rows at some offsets, if those include its table's. [Selection.Find] cannot do that, so it
// reports whether they do.
func (s *Selection) ReadAt(tables map[string]tableservice.TableAt) (isEarlier bool) {
	s.statement.at = nil
	if len(tables) == 0 {
		return false
	}
	at, has := tables[protocol.FullName(s.statement.Table)]
	if has {
		s.statement.at = &at
	}
	return has
}
