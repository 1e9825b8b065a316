package tableclient

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// WithWarnings returns a context whose calls pass the server's warnings about their results to handle, such as that a view is stopped.
// Without it, they are dropped. handle runs on the goroutine of the call, or of the Next of [Client.Query]'s reader.
func WithWarnings(ctx context.Context, handle func(warning string)) context.Context {
	return flightrpc.OnWarning(ctx, handle)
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
