package sqlserver

import (
	"context"
	"encoding/json"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/arrow/sqlquery"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// handle is that of a prepared statement, and the content of a ticket. It grants nothing: each use is authorized.
type handle struct {
	Query string `json:"query"`
	// Bound is the WHERE clause with the values of its parameters.
	Bound string `json:"bound,omitempty"`
}

func parseHandle(text []byte) (h handle, err error) {
	if err := json.Unmarshal(text, &h); err != nil {
		return h, invalid("the handle is not one of this server")
	}
	return h, nil
}

// statement is a query that was checked against its table.
type statement struct {
	*sqlquery.Statement
	table      *arrow.Schema
	where      *filter.Expr // may be nil, or have parameters
	projection *sqlquery.Projection
}

func (s *Server) schemaOf(ctx context.Context, name string) (*arrow.Schema, error) {
	t, err := s.tables.DescribeTable(ctx, protocol.Named{Name: name})
	if err != nil {
		return nil, err
	}
	return t.Schema(), nil
}

func (s *Server) analyze(ctx context.Context, query string) (*statement, error) {
	parsed, err := sqlquery.Parse(query)
	if err != nil {
		return nil, classified(err)
	}
	st := &statement{Statement: parsed, table: arrow.NewSchema(nil, nil)}
	if parsed.Table != "" {
		if st.table, err = s.schemaOf(ctx, parsed.Table); err != nil {
			return nil, err
		}
	}
	st.where = parsed.Filter(st.table)
	st.projection, err = parsed.Project(clientTypes(ctx, st.table))
	return st, classified(err)
}

// executable returns the statement of a handle, whose filter is valid and has no parameters.
func (s *Server) executable(ctx context.Context, h handle) (*statement, error) {
	st, err := s.analyze(ctx, h.Query)
	if err != nil || st.where == nil {
		return st, err
	}
	if h.Bound != "" {
		if st.where, err = filter.Parse(h.Bound); err != nil {
			return nil, classified(err)
		}
	}
	_, err = st.where.Compile(st.table, time.Now())
	return st, classified(err)
}

func (s *Server) statementInfo(ctx context.Context, h handle, d descriptor) (*flight.FlightInfo, error) {
	st, err := s.executable(ctx, h)
	if err != nil {
		return nil, err
	}
	ticket, err := flightsql.CreateStatementQueryTicket(flightrpc.JSON(h))
	if err != nil {
		return nil, err
	}
	return newInfo(d, announced(ctx, st.projection.Schema), ticket), nil
}

func (s *Server) statementSchema(ctx context.Context, query string) (*flight.SchemaResult, error) {
	st, err := s.analyze(ctx, query)
	if err != nil {
		return nil, err
	}
	return &flight.SchemaResult{Schema: arrowbatch.EncodeSchema(announced(ctx, st.projection.Schema))}, nil
}

// GetFlightInfoStatement implements [flightsql.Server].
func (s *Server) GetFlightInfoStatement(ctx context.Context, request flightsql.StatementQuery, d descriptor) (*flight.FlightInfo, error) {
	if len(request.GetTransactionId()) > 0 {
		return nil, errTransaction
	}
	return s.statementInfo(ctx, handle{Query: request.GetQuery()}, d)
}

// GetSchemaStatement implements [flightsql.Server].
func (s *Server) GetSchemaStatement(ctx context.Context, request flightsql.StatementQuery, _ descriptor) (*flight.SchemaResult, error) {
	return s.statementSchema(ctx, request.GetQuery())
}

// GetFlightInfoPreparedStatement implements [flightsql.Server].
func (s *Server) GetFlightInfoPreparedStatement(ctx context.Context, request flightsql.PreparedStatementQuery, d descriptor) (*flight.FlightInfo, error) {
	h, err := parseHandle(request.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	return s.statementInfo(ctx, h, d)
}

// GetSchemaPreparedStatement implements [flightsql.Server].
func (s *Server) GetSchemaPreparedStatement(ctx context.Context, request flightsql.PreparedStatementQuery, _ descriptor) (*flight.SchemaResult, error) {
	h, err := parseHandle(request.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	return s.statementSchema(ctx, h.Query)
}

// CreatePreparedStatement always gives the result's schema, without which JDBC takes a statement for an update.
func (s *Server) CreatePreparedStatement(
	ctx context.Context, request flightsql.ActionCreatePreparedStatementRequest,
) (result flightsql.ActionCreatePreparedStatementResult, _ error) {
	if len(request.GetTransactionId()) > 0 {
		return result, errTransaction
	}
	st, err := s.analyze(ctx, request.GetQuery())
	if err != nil {
		return result, err
	}
	var parameters []arrow.Field
	if st.where != nil {
		if parameters, err = st.where.Parameters(st.table); err != nil {
			return result, classified(err)
		}
	}
	result.Handle = flightrpc.JSON(handle{Query: request.GetQuery()})
	result.DatasetSchema = announced(ctx, st.projection.Schema)
	result.ParameterSchema = parameterTypes(ctx, parameters)
	return result, nil
}

// ClosePreparedStatement has nothing to free.
func (*Server) ClosePreparedStatement(context.Context, flightsql.ActionClosePreparedStatementRequest) error {
	return nil
}

// Binder gives values to the parameters of a prepared statement.
type Binder struct {
	handle handle
	where  *filter.Expr
	rows   int64
}

// Bind authorizes a prepared statement, and returns the receiver of its parameters.
func (s *Server) Bind(ctx context.Context, prepared []byte) (*Binder, error) {
	h, err := parseHandle(prepared)
	if err != nil {
		return nil, err
	}
	st, err := s.analyze(ctx, h.Query)
	if err != nil {
		return nil, err
	}
	if st.where == nil {
		return nil, invalid("the query has no parameters")
	}
	return &Binder{handle: handle{Query: h.Query}, where: st.where}, nil
}

// Add takes a batch of values, with a column for each parameter. All batches together may have one row.
func (b *Binder) Add(values arrow.RecordBatch) error {
	b.rows += values.NumRows()
	switch {
	case values.NumRows() == 0 || values.NumCols() == 0:
		return nil
	case b.rows > 1:
		return invalid("a query takes one row of parameters; for several values, use IN (?, ?)")
	}
	bound, err := b.where.Bind(values, 0)
	if err != nil {
		return classified(err)
	}
	b.handle.Bound = bound.String()
	if len(b.handle.Bound) > filter.MaxBytes {
		return invalid("the filter has %d bytes with its parameters, the limit is %d", len(b.handle.Bound), filter.MaxBytes)
	}
	return nil
}

// Handle returns the handle that replaces the statement's.
func (b *Binder) Handle() []byte { return flightrpc.JSON(b.handle) }
