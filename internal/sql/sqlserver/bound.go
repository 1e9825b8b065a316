package sqlserver

import (
	"context"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// RunBound is [Server.Run] for a statement with parameters. values has one row, with a column for each.
func (s *Server) RunBound(ctx context.Context, query string, values arrow.RecordBatch, out Output) error {
	binder, err := s.Bind(ctx, flightrpc.JSON(handle{Query: query}))
	if err != nil {
		return err
	}
	if err := binder.Add(values); err != nil {
		return err
	}
	return s.run(ctx, binder.handle, out)
}
