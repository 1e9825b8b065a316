package flightserver

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

const (
	// opSQLWrite is the DoPut of a statement that the Python package has computed.
	opSQLWrite = "sql_write"
	// lastBatch is the metadata of its last batch. pyarrow cannot abort a call, so the end of the stream does not show success.
	lastBatch = "last"
)

var errNoLastBatch = tableservice.Errorf(tableservice.Aborted, "the client ended the statement early")

func (s *service) putSQLWrite(ctx context.Context, stream flight.FlightService_DoPutServer, in *inbox, first *flight.FlightData) error {
	defer func() { go in.discard() }()
	command, err := parse[struct {
		Op string `json:"op"`
		sqlwrite.Request
	}](first.FlightDescriptor.Cmd)
	if err != nil {
		return err
	}
	schema, err := in.schema(ctx, first)
	if err != nil {
		return err
	}
	writing, warnings := warning.Collect(stream.Context())
	statement, err := s.sql.OpenWrite(writing, command.Request, schema)
	if err != nil {
		return err
	}
	isComplete := false
	err = s.guarded(func() error {
		return in.each(ctx, false, func(batch input) error {
			isComplete = string(batch.metadata) == lastBatch
			batch.release() // the statement may wait for the memory of others, which need this for their next batch
			return statement.Add(batch.rows)
		})
	})
	if err == nil && !isComplete {
		err = errNoLastBatch
	}
	rows, err := statement.Finish(fromStatus(err))
	if err != nil {
		return err
	}
	return stream.Send(&flight.PutResult{AppMetadata: flightrpc.WithWarnings(flightrpc.JSON(map[string]int64{"rows": rows}), warnings.Take())})
}

func (s *service) updateSQL(ctx context.Context, command *flightpb.CommandStatementUpdate) (proto.Message, error) {
	if len(command.TransactionId) > 0 {
		return nil, sqlhandler.ErrTransaction
	}
	rows, err := s.sql.Execute(ctx, command.Query)
	return &flightpb.DoPutUpdateResult{RecordCount: rows}, err
}

// updatePreparedSQL runs a statement for each row of parameters, or once if it has none.
func (s *service) updatePreparedSQL(
	ctx context.Context, in *inbox, first *flight.FlightData, command *flightpb.CommandPreparedStatementUpdate,
) (proto.Message, error) {
	defer func() { go in.discard() }()
	result := &flightpb.DoPutUpdateResult{}
	schema, err := in.schema(ctx, first)
	if errors.Is(err, errNoSchema) || (err == nil && schema.NumFields() == 0) {
		result.RecordCount, err = s.sql.ExecutePrepared(ctx, command.PreparedStatementHandle, nil)
		return result, err
	}
	if err != nil {
		return nil, err
	}
	result.RecordCount, err = s.sql.ExecutePrepared(ctx, command.PreparedStatementHandle, func(take func(arrow.RecordBatch) error) error {
		return in.each(ctx, false, func(batch input) error {
			batch.release() // the write may need that memory on another node
			return take(batch.rows)
		})
	})
	if partial, is := errors.AsType[*sqlserver.PartialBatchError](err); is {
		failed := status.Convert(toStatus(withoutRedirect(partial.Cause)))
		return nil, status.Errorf(failed.Code(), "the statement was done for the first %d rows of parameters, and failed for the next: %s", partial.Done, failed.Message())
	}
	return result, err
}
