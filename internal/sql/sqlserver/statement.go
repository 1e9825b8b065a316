package sqlserver

import (
	"context"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// statement is a query that was checked against its table.
type statement struct {
	*sqlquery.Statement
	definition *protocol.Table // nil without FROM
	table      *arrow.Schema
	where      *filter.Expr // may be nil, or have parameters
	parameters []arrow.Field
	projection *sqlquery.Projection
	textTypes  texttype.Columns
	// readsNewestRows lets it see a part of a capture's transaction, or of a view's round.
	readsNewestRows bool
	// at, unless it is nil, has the offsets at which its transaction reads the table.
	at *tableservice.TableAt
}

// analyze returns a statement that the server can answer by itself, or the reason why it needs a worker. It returns both if DuckDB
// may select other rows: then the server answers only if it has no workers. All that depends only on the query and the table's
// columns, so all calls for one statement agree.
func (s *Server) analyze(ctx context.Context, q Query) (*statement, *needsWorker, error) {
	query := q.Text
	if err := sqlquery.CheckText(query); err != nil {
		return nil, nil, classified(err)
	}
	release, err := s.tables.Filters.Reserve(ctx, query)
	if err != nil {
		return nil, nil, err
	}
	defer release()
	parsed, err := sqlquery.Parse(query)
	if err != nil {
		return nil, &needsWorker{reason: err}, nil
	}
	if parsed.IsOrdered() {
		return nil, &needsWorker{reason: sqlquery.ErrOrder, ordered: s.orderedOf(ctx, parsed)}, nil
	}
	return s.check(ctx, parsed, q)
}

// check is the part of [Server.analyze] that needs the table. It ignores ORDER BY.
func (s *Server) check(ctx context.Context, parsed *sqlquery.Statement, q Query) (_ *statement, _ *needsWorker, err error) {
	st := &statement{Statement: parsed, table: arrow.NewSchema(nil, nil)}
	if parsed.Table != "" {
		st.definition, err = s.tables.Catalog.Definition(ctx, protocol.Named{Name: parsed.Table})
		if err != nil && duckDBView.MatchString(parsed.Table) {
			return nil, &needsWorker{reason: err}, nil
		}
		if err != nil && tableservice.KindOf(err) == tableservice.NotFound { // DuckDB also takes other cases, and main.t
			return nil, &needsWorker{reason: err, isFinal: true}, nil
		}
		if err != nil {
			return nil, nil, err
		}
		if s.tables.Catalog.IsSourceDropped(parsed.Table) { // a worker would say only that it does not exist
			return nil, nil, tableservice.Errorf(tableservice.NotFound,
				"the source of table %q was dropped; rename the table to query its last rows", protocol.FullName(parsed.Table))
		}
		st.table = st.definition.Schema()
		columns := s.tables.Feeds.SQLColumns(parsed.Table)
		st.Hidden = columns.Hidden
		st.textTypes = columns.TextTypes
	}
	if err := st.resolve(ctx); err != nil {
		return nil, &needsWorker{reason: err}, nil
	}
	if q.Parameters != nil || st.mayDifferInWorker(st.where) {
		return st, &needsWorker{}, nil
	}
	return st, nil, nil
}

// mayDifferInWorker reports whether a worker may select other rows than a filter, which is nil or the statement's with any values.
func (st *statement) mayDifferInWorker(where *filter.Expr) bool {
	if st.MayDifferInDuckDB(st.table, where) {
		return true
	}
	return where != nil && len(st.textTypes) > 0 && st.textTypes.NeedWorker(where.Comparisons()...)
}

// resolve checks the select list and the filter against the table.
func (st *statement) resolve(ctx context.Context) (err error) {
	st.where = st.Filter(st.table)
	st.projection, err = st.Project(clientTypes(ctx, st.table))
	if err != nil || st.where == nil {
		return err
	}
	if st.parameters, err = st.where.Parameters(st.table); err != nil {
		return err
	}
	fields := slices.Repeat([]arrow.Field{{Type: arrow.Null, Nullable: true}}, len(st.parameters))
	nulls := slices.Repeat([]arrow.Array{array.NewNull(1)}, len(fields))
	trial, err := st.where.Bind(array.NewRecordBatch(arrow.NewSchema(fields, nil), nulls, 1), 0)
	if err != nil {
		return err
	}
	_, err = trial.Compile(st.table, time.Now())
	return err
}

// bind gives the filter the values of a query, and checks that it has all.
func (st *statement) bind(q Query) (err error) {
	if len(st.parameters) == 0 {
		return nil
	}
	if q.Bound == "" && q.Parameters != nil {
		return invalid("a parameter has a value that only DuckDB can use, and this server has no SQL workers")
	}
	if q.Bound != "" {
		if st.where, err = filter.Parse(q.Bound); err != nil {
			return classified(err)
		}
	}
	_, err = st.where.Compile(st.table, time.Now())
	return classified(err)
}
