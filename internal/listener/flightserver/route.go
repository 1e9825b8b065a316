package flightserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// route answers each batch with the buckets of its rows.
func (s *service) route(ctx context.Context, stream flight.FlightService_DoExchangeServer, in *inbox, first *flight.FlightData, text []byte) error {
	command, err := parse[flightrpc.Route](text)
	if err != nil {
		return err
	}
	router, err := s.o.Tables.Writes.OpenRouter(ctx, command)
	if err != nil {
		return err
	}
	if err := (output{stream: stream}).Begin(tableservice.RouteSchema); err != nil {
		return err
	}
	if _, err := in.schema(ctx, first); err != nil {
		return err
	}
	return in.each(ctx, false, func(batch input) error {
		answer, err := router.Route(batch.rows)
		if err != nil {
			return err
		}
		batch.release()
		return sendFound(ctx, stream, tableservice.Found{Rows: answer}, nil)
	})
}
