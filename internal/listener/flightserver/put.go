package flightserver

import (
	"encoding/json"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func (s *service) DoPut(stream flight.FlightService_DoPutServer) error {
	ctx, cancel := s.o.Tables.Nodes.UntilStopped(stream.Context())
	defer cancel()
	in, first, err := s.receive(ctx, stream)
	if err != nil {
		return err
	}
	if sqlhandler.IsCommand(first.FlightDescriptor.GetCmd()) {
		return withoutRedirect(s.putSQL(ctx, cancel, stream, in, first))
	}
	var tagged struct{ Op string }
	_ = json.Unmarshal(first.FlightDescriptor.GetCmd(), &tagged) // parsePut reports a bad document
	if tagged.Op == flightrpc.OpCheckRows {
		return s.checkRows(ctx, stream, in, first)
	}
	if tagged.Op == opSQLWrite {
		return withoutRedirect(s.putSQLWrite(ctx, stream, in, first))
	}
	command, err := parsePut(first.FlightDescriptor)
	if err != nil {
		return err
	}
	schema, err := in.schema(ctx, first)
	if err != nil {
		return err
	}
	draft, err := s.o.Tables.Writes.DraftOf(ctx, command, schema)
	if err != nil {
		return err
	}
	results := startResults(stream)
	defer results.finish()
	// Batches that were received are completed under the call's context, also during a shutdown.
	writing, warnings := warning.Collect(stream.Context())
	push := func(result any) { results.push(flightrpc.WithWarnings(flightrpc.JSON(result), warnings.Take())) }
	options := tableservice.WriterOptions{
		Appended:  func(a flightrpc.Appended) { push(a) },
		Routed:    func(r flightrpc.Routed) { push(r) },
		Failed:    cancel,
		Forwarder: callingNode(ctx),
	}
	open := func() (*tableservice.Writer, error) {
		writer, err := s.o.Tables.Writes.OpenWriter(ctx, command, schema, options)
		in.takePacked = func(m arrowbatch.Message, metadata []byte) (bool, error) {
			if info, err := parse[flightrpc.PutBatch](metadata); err == nil { // otherwise write reports the error
				return writer.WritePacked(writing, m, info, in.pool)
			}
			return false, nil
		}
		return writer, err
	}
	write := func(writer *tableservice.Writer, batch input) error {
		info, err := parse[flightrpc.PutBatch](batch.metadata)
		if err != nil && command.Op == flightrpc.OpAppend {
			return err
		}
		if err != nil { // a batch for a table may have any metadata
			info = flightrpc.PutBatch{}
		}
		return writer.Write(writing, tableservice.Input{
			Rows: batch.rows, Received: batch.received, PutBatch: info, Release: batch.release, More: in.hasMore,
		})
	}
	return in.writeAll(ctx, command.Op == flightrpc.OpAppend, draft, open, write)
}

func parsePut(descriptor *flight.FlightDescriptor) (flightrpc.Put, error) {
	if descriptor.GetType() != flight.DescriptorCMD {
		return flightrpc.Put{Op: flightrpc.OpAppendTable, Path: descriptor.GetPath()}, nil
	}
	command, err := parse[flightrpc.Put](descriptor.Cmd)
	if err != nil {
		return command, err
	}
	return command, tableservice.CheckPut(command)
}
