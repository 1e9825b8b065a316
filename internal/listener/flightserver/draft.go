package flightserver

import (
	"cmp"
	"context"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// checkRows answers each batch that a new table would take.
func (s *service) checkRows(ctx context.Context, stream flight.FlightService_DoPutServer, in *inbox, first *flight.FlightData) error {
	command, err := parse[flightrpc.CheckRows](first.FlightDescriptor.Cmd)
	if err != nil {
		return err
	}
	schema, err := in.schema(ctx, first)
	if err != nil {
		return err
	}
	draft, err := s.o.Tables.Writes.OpenDraft(ctx, command.CreateTable, schema)
	if err != nil {
		return err
	}
	results := startResults(stream)
	defer results.finish()
	err = in.each(ctx, false, func(batch input) error {
		if err := draft.Check(batch.rows); err != nil {
			return err
		}
		results.push([]byte("{}"))
		return nil
	})
	go in.discard()
	return err
}

// writeAll passes a call's batches to write, with the writer that open returns. If that creates a table, draft is set, and open is
// called only once the first batch has passed it, or the client has ended the call without one. write must not keep a batch.
func (in *inbox) writeAll(
	ctx context.Context, oneBucket bool, draft *tableservice.Draft,
	open func() (*tableservice.Writer, error), write func(*tableservice.Writer, input) error,
) (err error) {
	var writer *tableservice.Writer
	if draft == nil {
		if writer, err = open(); err != nil {
			return err
		}
	}
	handle := func(batch input) (err error) {
		in.readAhead()
		if writer == nil {
			if err := draft.Check(batch.rows); err != nil {
				return err
			}
			if writer, err = open(); err != nil {
				return err
			}
		}
		return write(writer, batch)
	}
	in.reuseBuffers()
	err = in.service.guarded(func() error { return in.each(ctx, oneBucket, handle) })
	go in.discard()
	if writer == nil && err == nil {
		writer, err = open()
	}
	if writer == nil {
		return err
	}
	if err == nil {
		writer.EndOfInput()
	}
	return cmp.Or(writer.Close(), err)
}
