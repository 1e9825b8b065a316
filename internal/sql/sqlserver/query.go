package sqlserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlstatement"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// Query is a statement in DuckDB's dialect. As JSON, it is the handle of a prepared statement of Flight SQL.
type Query struct {
	Text string `json:"query"`
	// Bound is the WHERE clause with the values of its parameters, as [Server.Bind] sets it.
	Bound string `json:"bound,omitempty"`
	// Parameters has those values as an IPC stream, if the statement needs a worker with them.
	Parameters []byte `json:"parameters,omitempty"`
}

// Answer reads a query, runs it for the session of ctx, and sends its result. It ends when ctx does, or with the first error of out.
func (s *Server) Answer(ctx context.Context, q Query, access Access, out Output) error {
	result, err := s.runQuery(ctx, q, access, maxReturnedBytes)
	if err != nil {
		return err
	}
	return result.Send(ctx, out)
}

// ExecuteForTicket runs a write whose outcome must fit a ticket of Flight SQL. It refuses a query.
func (s *Server) ExecuteForTicket(ctx context.Context, q Query) (*Written, error) {
	result, err := s.runQuery(ctx, q, WriteOnly, maxTicketBytes)
	return result.Written, err
}

func (s *Server) runQuery(ctx context.Context, q Query, access Access, maxReturned int) (Result, error) {
	st, err := sqlstatement.Parse(q.Text, sqlstatement.DuckDB)
	if err != nil {
		return Result{}, err
	}
	return s.run(ctx, st, queryBinding{server: s, query: q}, access, maxReturned)
}

// queryBinding is the [Binding] of a [Query].
type queryBinding struct {
	server *Server
	query  Query
}

func (b queryBinding) Constants() ([]pgtypes.Value, bool) { return nil, b.query.Parameters == nil }

func (b queryBinding) WriteSession(ctx context.Context) sqlwrite.Session {
	return b.server.NewSession(clientID(ctx))
}

func (queryBinding) Transaction() *sqlwrite.Transaction { return nil }

func (b queryBinding) Select(ctx context.Context) (Result, error) {
	s, q := b.server, b.query
	st, beyond, err := s.analyze(ctx, q)
	if err != nil {
		return Result{}, err
	}
	if st != nil {
		scan := func(ctx context.Context, out Output) error {
			if err := st.bind(q); err != nil {
				return err
			}
			return s.scan(st, st.where)(ctx, out)
		}
		return Result{Stream: scan, prefersWorker: beyond != nil}, nil
	}
	rows, err := beyond.ordered.resultFor(ctx, q)
	if rows == nil {
		return Result{}, err
	}
	return Result{Rows: rows, Schema: rows.Schema()}, err
}

func (b queryBinding) ForWorker(context.Context) (sqlpool.Statement, error) {
	return b.query.forWorker(), classified(sqlquery.CheckText(b.query.Text))
}

func (q Query) forWorker() sqlpool.Statement {
	return sqlpool.Statement{Query: q.Text, Parameters: q.Parameters}
}

// Describe returns the schemas of a query in the caller's types. toRun requires the values of its parameters.
func (s *Server) Describe(ctx context.Context, q Query, toRun bool) (d sqlpool.Description, _ error) {
	parsed, err := sqlstatement.Parse(q.Text, sqlstatement.DuckDB)
	if err != nil {
		return d, err
	}
	if _, isDirect := s.constantsOf(parsed, queryBinding{server: s, query: q}); isDirect {
		return sqlpool.Description{Result: resultOfWrite(parsed.Direct.Command), Parameters: arrow.NewSchema(nil, nil)}, nil
	}
	st, beyond, err := s.analyze(ctx, q)
	if err != nil {
		return d, err
	}
	if beyond != nil {
		rows, err := beyond.ordered.resultFor(ctx, q) // only the rows tell whether a worker would warn
		if err != nil {
			return d, err
		}
		if rows != nil {
			return sqlpool.Description{Result: clientTypes(ctx, rows.Schema()), Parameters: arrow.NewSchema(nil, nil)}, nil
		}
		d, err := s.describeQuery(ctx, q)
		if st == nil || !hasNoWorker(err) {
			return d, beyond.refusal(err)
		}
	}
	if toRun {
		err = st.bind(q)
	}
	if toRun && err == nil && st.Table != "" {
		where := ""
		if st.where != nil {
			where = st.where.String()
		}
		err = s.checkRead(ctx, st, where)
	}
	return sqlpool.Description{Result: announced(ctx, st.projection.Schema), Parameters: arrow.NewSchema(st.parameters, nil)}, err
}

// describeQuery asks a worker, and returns the result's columns in the caller's types.
func (s *Server) describeQuery(ctx context.Context, q Query) (sqlpool.Description, error) {
	d, err := s.describeStatement(ctx, q.forWorker())
	if err == nil && CommandOf(d.Result) == "" {
		d.Result = clientTypes(ctx, d.Result)
	}
	return d, err
}
