package tableclient

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// WithWarnings returns a context whose calls pass the server's warnings about their results to handle, such as that a view is paused.
// Without it, they are dropped. handle runs on the goroutine of the call, or of the Next of [Client.Query]'s reader.
func WithWarnings(ctx context.Context, handle func(warning string)) context.Context {
	return flightrpc.OnWarning(ctx, handle)
}

// WithStaleReads returns a context whose reads, counts and lookups succeed with a warning although the server knows that their table is
// out of date, as when its view has stopped. Without it they fail with FailedPrecondition. SQL has the variable stale_reads instead.
func WithStaleReads(ctx context.Context) context.Context {
	return flightrpc.WithStaleReads(ctx)
}

// refuseOutdated does for a read that the client plans what the server does for others.
func refuseOutdated(ctx context.Context, all flightrpc.ReadWarnings) error {
	refusal := all.Refusal()
	if refusal == "" || flightrpc.AsksForStaleReads(ctx) {
		return nil
	}
	return statusError{status.New(codes.FailedPrecondition, refusal)}
}

// warningStream reports the warnings that come with the batches of a query.
type warningStream struct {
	ctx    context.Context
	stream flight.DataStreamReader
}

// Recv implements [flight.DataStreamReader].
func (s warningStream) Recv() (*flight.FlightData, error) {
	data, err := s.stream.Recv()
	flightrpc.ReportFrom(s.ctx, data.GetAppMetadata())
	return data, err
}
