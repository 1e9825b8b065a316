package sqlserver

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxParameterBytes keeps a handle below the drivers' limits for messages.
const maxParameterBytes = 1 << 20

// handle is that of a prepared statement, and the content of a ticket. It grants nothing: each use is authorized.
type handle struct {
	Query string `json:"query"`
	// Bound is the WHERE clause with the values of its parameters.
	Bound string `json:"bound,omitempty"`
	// Parameters has those values as an IPC stream, if the statement needs a worker with them.
	Parameters []byte `json:"parameters,omitempty"`
	// MayWrite is set by a client that makes its own ticket, and fetches it only once.
	MayWrite bool `json:"may_write,omitempty"`
	// Written replaces the other fields in the ticket of a statement that has written.
	Written *written `json:"written,omitempty"`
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
	definition *protocol.Table // nil without FROM
	table      *arrow.Schema
	where      *filter.Expr // may be nil, or have parameters
	parameters []arrow.Field
	projection *sqlquery.Projection
	textTypes  texttype.Columns
}

func (s *Server) schemaOf(ctx context.Context, name string) (*arrow.Schema, error) {
	t, err := s.tables.Catalog.Definition(ctx, protocol.Named{Name: name})
	if err != nil {
		return nil, err
	}
	return t.Schema(), nil
}

// analyze returns a statement that the server can answer by itself, or the reason why it needs a worker. It returns both if DuckDB
// may select other rows: then the server answers only if it has no workers. All that depends only on the handle and the table's
// columns, so all calls for one statement agree.
func (s *Server) analyze(ctx context.Context, h handle) (*statement, *needsWorker, error) {
	query := h.Query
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
	return s.check(ctx, parsed, h)
}

// check is the part of [Server.analyze] that needs the table. It ignores ORDER BY.
func (s *Server) check(ctx context.Context, parsed *sqlquery.Statement, h handle) (_ *statement, _ *needsWorker, err error) {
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
	if h.Parameters != nil || st.MayDifferInDuckDB(st.table, st.where) {
		return st, &needsWorker{}, nil
	}
	return st, nil, nil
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

// bind gives the filter the values of a handle, and checks that it has all.
func (st *statement) bind(h handle) (err error) {
	if len(st.parameters) == 0 {
		return nil
	}
	if h.Bound == "" && h.Parameters != nil {
		return invalid("a parameter has a value that only DuckDB can use, and this server has no SQL workers")
	}
	if h.Bound != "" {
		if st.where, err = filter.Parse(h.Bound); err != nil {
			return classified(err)
		}
	}
	_, err = st.where.Compile(st.table, time.Now())
	return classified(err)
}

// describe returns the schemas of a statement in the caller's types. toRun requires the values of its parameters.
func (s *Server) describe(ctx context.Context, h handle, toRun bool) (d sqlpool.Description, _ error) {
	if direct := s.parseDirect(h.Query, h.Parameters); direct != nil {
		return sqlpool.Description{Result: resultOfWrite(direct.Command), Parameters: arrow.NewSchema(nil, nil)}, nil
	}
	st, beyond, err := s.analyze(ctx, h)
	if err != nil {
		return d, err
	}
	if beyond != nil {
		rows, err := beyond.ordered.resultFor(ctx, h) // only the rows tell whether a worker would warn
		if err != nil {
			return d, err
		}
		if rows != nil {
			return sqlpool.Description{Result: clientTypes(ctx, rows.Schema()), Parameters: arrow.NewSchema(nil, nil)}, nil
		}
		d, err := s.describeInWorker(ctx, h)
		if st == nil || !hasNoWorker(err) {
			return d, beyond.refusal(err)
		}
	}
	if toRun {
		err = st.bind(h)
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

func (s *Server) statementInfo(ctx context.Context, h handle, d descriptor) (*flight.FlightInfo, error) {
	ctx, collected := warning.Collect(ctx)
	described, err := s.describe(ctx, h, true)
	if err != nil {
		return nil, err
	}
	// A write runs now, because a driver may fetch its ticket twice or never.
	if described.Write != nil || CommandOf(described.Result) != "" {
		done, err := s.execute(ctx, sqlpool.Statement{Query: h.Query, Parameters: h.Parameters}, nil, maxTicketBytes)
		if err != nil {
			return nil, err
		}
		h = handle{Written: &done}
	}
	ticket, err := flightsql.CreateStatementQueryTicket(flightrpc.JSON(h))
	if err != nil {
		return nil, err
	}
	warnings := collected.Take()
	info := newInfo(d, withWarnings(described.Result, warnings), ticket)
	info.AppMetadata = flightrpc.WithWarnings(nil, warnings)
	return info, nil
}

// withWarnings puts them into the metadata of a schema, one on each line. That is all that a driver such as ADBC shows its user.
func withWarnings(schema *arrow.Schema, warnings []string) *arrow.Schema {
	if len(warnings) == 0 {
		return schema
	}
	values := schema.Metadata().ToMap()
	values["tidemark.warnings"] = strings.Join(warnings, "\n")
	return arrow.NewSchema(schema.Fields(), new(arrow.MetadataFrom(values)))
}

func (s *Server) statementSchema(ctx context.Context, h handle) (*flight.SchemaResult, error) {
	described, err := s.describe(ctx, h, false)
	if err != nil {
		return nil, err
	}
	return &flight.SchemaResult{Schema: arrowbatch.EncodeSchema(described.Result)}, nil
}

// GetFlightInfoStatement implements [flightsql.Server].
func (s *Server) GetFlightInfoStatement(ctx context.Context, request flightsql.StatementQuery, d descriptor) (*flight.FlightInfo, error) {
	if len(request.GetTransactionId()) > 0 {
		return nil, ErrTransaction
	}
	return s.statementInfo(ctx, handle{Query: request.GetQuery()}, d)
}

// GetSchemaStatement implements [flightsql.Server].
func (s *Server) GetSchemaStatement(ctx context.Context, request flightsql.StatementQuery, _ descriptor) (*flight.SchemaResult, error) {
	return s.statementSchema(ctx, handle{Query: request.GetQuery()})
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
	return s.statementSchema(ctx, h)
}

// CreatePreparedStatement gives result columns only for a query: JDBC takes a statement without any for an update.
func (s *Server) CreatePreparedStatement(
	ctx context.Context, request flightsql.ActionCreatePreparedStatementRequest,
) (result flightsql.ActionCreatePreparedStatementResult, _ error) {
	if len(request.GetTransactionId()) > 0 {
		return result, ErrTransaction
	}
	h := handle{Query: request.GetQuery()}
	described, err := s.describe(ctx, h, false)
	if err != nil {
		return result, err
	}
	result.Handle = flightrpc.JSON(h)
	result.DatasetSchema = described.Result
	if CommandOf(described.Result) != "" {
		result.DatasetSchema = arrow.NewSchema(nil, nil)
	}
	result.ParameterSchema = parameterTypes(ctx, described.Parameters.Fields())
	return result, nil
}

// ClosePreparedStatement has nothing to free.
func (*Server) ClosePreparedStatement(context.Context, flightsql.ActionClosePreparedStatementRequest) error {
	return nil
}

// Binder gives values to the parameters of a prepared statement.
type Binder struct {
	handle    handle
	statement *statement // nil if only a worker can answer it
	ordered   *ordered   // may be set in its place
	rows      int64
}

// Bind authorizes a prepared statement, and returns the receiver of its parameters.
func (s *Server) Bind(ctx context.Context, prepared []byte) (*Binder, error) {
	h, err := parseHandle(prepared)
	if err != nil {
		return nil, err
	}
	st, beyond, err := s.analyze(ctx, h)
	if err != nil {
		return nil, err
	}
	if st != nil && st.where == nil {
		return nil, invalid("the query has no parameters")
	}
	binder := &Binder{handle: handle{Query: h.Query}, statement: st}
	if beyond != nil {
		binder.ordered = beyond.ordered
	}
	return binder, nil
}

// Add takes a batch of values, with a column for each parameter. All batches together may have one row.
func (b *Binder) Add(values arrow.RecordBatch) error {
	b.rows += values.NumRows()
	switch {
	case values.NumRows() == 0 || values.NumCols() == 0:
		return nil
	case b.rows > 1:
		return invalid("a query takes one row of parameters; for several values, use IN (?, ?)")
	case b.statement == nil:
		b.handle.Bound = b.ordered.boundFilter(values)
		return b.keep(values)
	}
	st := b.statement
	bound, err := st.where.Bind(values, 0)
	if err != nil && int(values.NumCols()) == len(st.parameters) { // a value, such as an interval, that only DuckDB takes
		return b.keep(values)
	}
	if err != nil {
		return classified(err)
	}
	b.handle.Bound = bound.String()
	if len(b.handle.Bound) > filter.MaxBytes {
		return invalid("the filter has %d bytes with its parameters, the limit is %d", len(b.handle.Bound), filter.MaxBytes)
	}
	if st.MayDifferInDuckDB(st.table, bound) {
		return b.keep(values)
	}
	return nil
}

// keep puts the values into the handle, for the worker.
func (b *Binder) keep(values arrow.RecordBatch) (err error) {
	b.handle.Parameters, err = encodeParameters(values)
	if size := len(b.handle.Parameters); size > maxParameterBytes {
		return invalid("the parameters have %d bytes, the limit is %d", size, maxParameterBytes)
	}
	return err
}

// Handle returns the handle that replaces the statement's.
func (b *Binder) Handle() []byte { return flightrpc.JSON(b.handle) }
