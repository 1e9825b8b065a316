package flightserver

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// sqlActions describes the actions of Flight SQL that are served.
var sqlActions = map[string]string{
	flightsql.CreatePreparedStatementActionType: "Flight SQL: prepare a query",
	flightsql.ClosePreparedStatementActionType:  "Flight SQL: close a prepared query",
	flight.CloseSessionActionType:               "Flight SQL: does nothing, since there are no sessions",
}

// unimplementedSQLActions are answered with the code from which drivers learn to do without them.
var unimplementedSQLActions = []string{
	flightsql.BeginTransactionActionType, flightsql.EndTransactionActionType, flightsql.BeginSavepointActionType,
	flightsql.EndSavepointActionType, flightsql.CreatePreparedSubstraitPlanActionType, flightsql.CancelQueryActionType,
	flight.CancelFlightInfoActionType, flight.RenewFlightEndpointActionType, flight.GetSessionOptionsActionType,
	flight.SetSessionOptionsActionType,
}

// withoutRedirect is for the errors of SQL, whose clients know nothing of buckets and cannot follow a redirect.
func withoutRedirect(err error) error {
	switch {
	case tableservice.KindOf(err) == tableservice.NotLeader:
		return tableservice.Errorf(tableservice.Unavailable, "%v; try again", err)
	case errors.Is(err, tableservice.ErrSchemaChanged):
		return tableservice.Errorf(tableservice.Unavailable, "%v", err)
	}
	return err
}

func (s *service) getSQL(ticket *flight.Ticket, stream flight.FlightService_DoGetServer) error {
	statement, err := flightsql.GetStatementQueryTicket(ticket)
	if err != nil { // a catalog call
		return s.sql.Calls().DoGet(ticket, stream)
	}
	ctx, warnings := warning.Collect(stream.Context())
	out := &sqlOutput{stream: stream, warnings: warnings}
	if err := s.sql.Query(ctx, statement.GetStatementHandle(), out); err != nil {
		return err
	}
	return out.finish()
}

// sqlOutput sends the result of a query in messages below the default limits of the drivers. A warning goes with the next batch.
type sqlOutput struct {
	stream   grpc.ServerStream
	warnings *warning.List
	schema   *arrow.Schema
}

func (o *sqlOutput) Begin(schema *arrow.Schema) error {
	o.schema = schema
	return o.stream.SendMsg(flightrpc.SchemaFrame(schema))
}

func (o *sqlOutput) Send(rows arrow.RecordBatch) error {
	messages, err := arrowbatch.Split(rows, routing.BatchBytes, arrowbatch.MaxValues)
	if err != nil {
		return err
	}
	for _, m := range messages {
		if err := sendBatch(o.stream, flightrpc.BatchFrame(m, flightrpc.WithWarnings(nil, o.warnings.Take())), m.Rows); err != nil {
			return err
		}
	}
	return nil
}

// finish sends the remaining warnings with a batch without rows, since not every driver takes a message without a batch.
func (o *sqlOutput) finish() error {
	left := o.warnings.Take()
	if len(left) == 0 {
		return nil
	}
	m, err := arrowbatch.NewMessage(array.NewRecordBuilder(memory.DefaultAllocator, o.schema).NewRecordBatch(), arrowbatch.None)
	if err != nil {
		return err
	}
	return o.stream.SendMsg(flightrpc.BatchFrame(m, flightrpc.WithWarnings(nil, left)))
}

// putSQL takes the parameters of a query, an update, or the rows of a bulk ingest. cancel ends ctx.
func (s *service) putSQL(ctx context.Context, cancel func(), stream flight.FlightService_DoPutServer, in *inbox, first *flight.FlightData) error {
	var wrapped anypb.Any
	if err := proto.Unmarshal(first.FlightDescriptor.Cmd, &wrapped); err != nil {
		return invalid("bad Flight SQL command: %v", err)
	}
	command, err := wrapped.UnmarshalNew()
	if err != nil {
		return invalid("bad Flight SQL command: %v", err)
	}
	var result proto.Message
	switch command := command.(type) {
	case *flightpb.CommandPreparedStatementQuery:
		result, err = s.bindSQL(ctx, in, first, command)
	case *flightpb.CommandStatementUpdate:
		result, err = s.updateSQL(ctx, command)
	case *flightpb.CommandPreparedStatementUpdate:
		result, err = s.updatePreparedSQL(ctx, in, first, command)
	case *flightpb.CommandStatementIngest:
		result, err = s.ingestSQL(ctx, cancel, in, first, command)
	default:
		err = sqlhandler.ErrUnsupported
	}
	if err != nil {
		return err
	}
	encoded, err := proto.Marshal(result)
	if err != nil {
		return err
	}
	return stream.Send(&flight.PutResult{AppMetadata: encoded})
}

func (s *service) bindSQL(ctx context.Context, in *inbox, first *flight.FlightData, command *flightpb.CommandPreparedStatementQuery) (proto.Message, error) {
	bound, err := s.sql.Bind(ctx, command.PreparedStatementHandle, func(take func(arrow.RecordBatch) error) error {
		if _, err := in.schema(ctx, first); err != nil {
			return err
		}
		return in.each(ctx, false, func(batch input) error { return take(batch.rows) })
	})
	if err != nil {
		return nil, err
	}
	return &flightpb.DoPutPreparedStatementResult{PreparedStatementHandle: bound}, nil
}

func (s *service) ingestSQL(
	ctx context.Context, cancel func(), in *inbox, first *flight.FlightData, command *flightpb.CommandStatementIngest,
) (proto.Message, error) {
	schema, err := in.schema(ctx, first)
	if err != nil {
		return nil, err
	}
	draft, err := s.sql.DraftOf(ctx, command, schema)
	if err != nil {
		return nil, err
	}
	open := func() (*tableservice.Writer, error) {
		return s.sql.OpenIngest(ctx, command, schema, tableservice.WriterOptions{Failed: cancel})
	}
	result := &flightpb.DoPutUpdateResult{}
	write := func(writer *tableservice.Writer, batch input) error {
		result.RecordCount += batch.rows.NumRows()
		return writer.Write(in.stream.Context(), tableservice.Input{Rows: batch.rows, Received: batch.received, More: in.hasMore})
	}
	return result, in.writeAll(ctx, false, draft, open, write)
}
