package sqlhandler

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

// handle names a prepared statement, and is the content of a ticket. It grants nothing: each use is authorized.
type handle struct {
	sqlserver.Query
	// MayWrite is set by a client that makes its own ticket, and fetches it only once.
	MayWrite bool `json:"may_write,omitempty"`
	// Written replaces the other fields in the ticket of a statement that has written.
	Written *sqlserver.Written `json:"written,omitempty"`
}

func parseHandle(text []byte) (h handle, err error) {
	if err := json.Unmarshal(text, &h); err != nil {
		return h, invalid("the handle is not one of this server")
	}
	return h, nil
}

// Query runs the statement of a ticket, given by the ticket's handle.
func (h *Handler) Query(ctx context.Context, ticket []byte, out sqlserver.Output) error {
	statement, err := parseHandle(ticket)
	switch {
	case err != nil:
		return err
	case statement.Written != nil:
		return statement.Written.Send(ctx, out)
	case statement.MayWrite:
		return h.sql.Answer(ctx, statement.Query, sqlserver.ReadOrWrite, out)
	}
	return h.sql.Answer(ctx, statement.Query, sqlserver.ReadOnly, out)
}

// Execute runs a statement that writes, and returns the number of its rows. It refuses a query.
func (h *Handler) Execute(ctx context.Context, text string) (rows int64, _ error) {
	return h.sql.Execute(ctx, sqlserver.Query{Text: text}, nil)
}

// ExecutePrepared is [sqlserver.Server.Execute] for the handle of a prepared statement.
func (h *Handler) ExecutePrepared(ctx context.Context, prepared []byte, values sqlserver.Values) (rows int64, _ error) {
	statement, err := parseHandle(prepared)
	if err != nil {
		return 0, err
	}
	return h.sql.Execute(ctx, statement.Query, values)
}

// Bind authorizes a prepared statement, and returns the handle that replaces its own once it has the values of its parameters.
func (h *Handler) Bind(ctx context.Context, prepared []byte, values sqlserver.Values) ([]byte, error) {
	statement, err := parseHandle(prepared)
	if err != nil {
		return nil, err
	}
	bound, err := h.sql.Bind(ctx, statement.Query, values)
	return flightrpc.JSON(handle{Query: bound}), err
}

// OpenWrite begins a statement whose rows the client has computed.
func (h *Handler) OpenWrite(ctx context.Context, r sqlwrite.Request, schema *arrow.Schema) (sqlwrite.Statement, error) {
	writes := h.sql.Writes()
	if writes == nil {
		return nil, sqlserver.ErrReadOnly
	}
	return writes.Open(ctx, r, schema)
}

func (h *Handler) statementInfo(ctx context.Context, q sqlserver.Query, d descriptor) (*flight.FlightInfo, error) {
	ctx, collected := warning.Collect(ctx)
	described, err := h.sql.Describe(ctx, q, true)
	if err != nil {
		return nil, err
	}
	statement := handle{Query: q}
	// A write runs now, because a driver may fetch its ticket twice or never.
	if described.Write != nil || sqlserver.CommandOf(described.Result) != "" {
		written, err := h.sql.ExecuteForTicket(ctx, q)
		if err != nil {
			return nil, err
		}
		statement = handle{Written: written}
	}
	ticket, err := flightsql.CreateStatementQueryTicket(flightrpc.JSON(statement))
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

func (h *Handler) statementSchema(ctx context.Context, q sqlserver.Query) (*flight.SchemaResult, error) {
	described, err := h.sql.Describe(ctx, q, false)
	if err != nil {
		return nil, err
	}
	return &flight.SchemaResult{Schema: arrowbatch.EncodeSchema(described.Result)}, nil
}

// GetFlightInfoStatement implements [flightsql.Server].
func (h *Handler) GetFlightInfoStatement(ctx context.Context, request flightsql.StatementQuery, d descriptor) (*flight.FlightInfo, error) {
	if len(request.GetTransactionId()) > 0 {
		return nil, ErrTransaction
	}
	return h.statementInfo(ctx, sqlserver.Query{Text: request.GetQuery()}, d)
}

// GetSchemaStatement implements [flightsql.Server].
func (h *Handler) GetSchemaStatement(ctx context.Context, request flightsql.StatementQuery, _ descriptor) (*flight.SchemaResult, error) {
	return h.statementSchema(ctx, sqlserver.Query{Text: request.GetQuery()})
}

// GetFlightInfoPreparedStatement implements [flightsql.Server].
func (h *Handler) GetFlightInfoPreparedStatement(ctx context.Context, request flightsql.PreparedStatementQuery, d descriptor) (*flight.FlightInfo, error) {
	prepared, err := parseHandle(request.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	return h.statementInfo(ctx, prepared.Query, d)
}

// GetSchemaPreparedStatement implements [flightsql.Server].
func (h *Handler) GetSchemaPreparedStatement(ctx context.Context, request flightsql.PreparedStatementQuery, _ descriptor) (*flight.SchemaResult, error) {
	prepared, err := parseHandle(request.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	return h.statementSchema(ctx, prepared.Query)
}

// CreatePreparedStatement gives result columns only for a query: JDBC takes a statement without any for an update.
func (h *Handler) CreatePreparedStatement(
	ctx context.Context, request flightsql.ActionCreatePreparedStatementRequest,
) (result flightsql.ActionCreatePreparedStatementResult, _ error) {
	if len(request.GetTransactionId()) > 0 {
		return result, ErrTransaction
	}
	q := sqlserver.Query{Text: request.GetQuery()}
	described, err := h.sql.Describe(ctx, q, false)
	if err != nil {
		return result, err
	}
	result.Handle = flightrpc.JSON(handle{Query: q})
	result.DatasetSchema = described.Result
	if sqlserver.CommandOf(described.Result) != "" {
		result.DatasetSchema = arrow.NewSchema(nil, nil)
	}
	result.ParameterSchema = sqlserver.ParameterTypes(ctx, described.Parameters.Fields())
	return result, nil
}

// ClosePreparedStatement has nothing to free.
func (*Handler) ClosePreparedStatement(context.Context, flightsql.ActionClosePreparedStatementRequest) error {
	return nil
}
