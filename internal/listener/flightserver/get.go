package flightserver

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func (s *service) DoGet(ticket *flight.Ticket, stream flight.FlightService_DoGetServer) error {
	if sqlhandler.IsCommand(ticket.Ticket) {
		return withoutRedirect(s.getSQL(ticket, stream))
	}
	var tagged struct{ Op string }
	_ = json.Unmarshal(ticket.Ticket, &tagged) // the scan reports a bad document
	if tagged.Op == flightrpc.OpReadFile {
		return s.readFile(stream, ticket.Ticket)
	}
	return s.scan(stream, ticket.Ticket)
}

func (s *service) readFile(stream grpc.ServerStream, text []byte) error {
	ticket, err := parse[flightrpc.ReadFile](text)
	if err != nil {
		return err
	}
	return s.o.Tables.Lakes.ReadFile(stream.Context(), ticket, fileOutput{output{stream: stream}})
}

func (s *service) scan(stream grpc.ServerStream, text []byte) error {
	ticket, err := parse[flightrpc.Scan](text)
	if err != nil {
		return err
	}
	ctx, warnings := warning.Collect(stream.Context())
	accepted := metadata.ValueFromIncomingContext(ctx, flightrpc.AcceptCompressionHeader)
	reader := tableservice.RemoteReader{
		AcceptsZstd:   slices.Contains(accepted, "zstd"),
		AcceptsPlanes: slices.Contains(accepted, "planes"),
		AcceptsPacked: slices.Contains(accepted, "packed"),
		IsOnLoopback:  slices.Contains(metadata.ValueFromIncomingContext(ctx, flightrpc.LoopbackHeader), "true"),
	}
	out := output{stream: stream, buffers: s.buffers, warnings: warnings, reader: reader}
	return s.o.Tables.Scans.Scan(tableservice.WithRemoteReader(ctx, reader), ticket, out)
}

// output sends a scan to a client.
type output struct {
	stream   grpc.ServerStream
	buffers  *bufpool.Pool // may be nil
	warnings *warning.List // may be nil
	reader   tableservice.RemoteReader
}

func (o output) Begin(schema *arrow.Schema) error {
	return o.stream.SendMsg(flightrpc.SchemaFrame(arrowcast.WithExtensions(schema)))
}

func (o output) Send(b tableservice.Batch) error {
	info := flightrpc.JSON(b.Info)
	if o.warnings != nil {
		info = flightrpc.WithWarnings(info, o.warnings.Take())
	}
	if !o.reader.Refuses(b.Codec) {
		return sendBatch(o.stream, flightrpc.BatchFrame(b.Message, info), b.Rows)
	}
	space := o.buffers.Get(b.UnpackSpace())
	standard, err := o.reader.Decode(b.Message, space)
	if err != nil {
		return fmt.Errorf("%w: at offset %d: %w", logtablet.ErrDataLoss, b.Info.BaseOffset, err)
	}
	frame := flightrpc.BatchFrame(standard, info)
	frame.Sent = func() { o.buffers.Put(space) }
	return sendBatch(o.stream, frame, b.Rows)
}

// sendBatch sends a frame with some rows. If it is large, it waits until gRPC has let go of it, so that the scan's reservation covers it.
func sendBatch(stream grpc.ServerStream, frame *flightrpc.Frame, rows int64) error {
	if !tableservice.IsLargeBatch(int64(frame.Size()), rows) {
		return stream.SendMsg(frame)
	}
	sent, free := make(chan struct{}), frame.Sent
	frame.Sent = func() {
		if free != nil {
			free()
		}
		close(sent)
	}
	if err := stream.SendMsg(frame); err != nil {
		return err
	}
	select {
	case <-sent:
		return nil
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
}

// fileOutput sends bytes of a file, which have no place in a log.
type fileOutput struct{ output }

func (o fileOutput) Send(b tableservice.Batch) error {
	return o.stream.SendMsg(flightrpc.BatchFrame(b.Message, nil))
}
