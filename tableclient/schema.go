package tableclient

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// AddColumns gives a table with the option AddColumns the columns and struct fields that it lacks for rows of a schema.
// A [Writer] does that by itself. It needs only the right to write.
func (c *Client) AddColumns(ctx context.Context, name string, schema *arrow.Schema) (*protocol.Table, error) {
	return c.table(ctx, flightrpc.ActionAddColumns, flightrpc.AddColumns{Name: name, Schema: protocol.Schema{Schema: schema}})
}

// refreshSchema moves the writer to the table's newest schema, which it first extends for the input if the table allows that.
func (w *Writer) refreshSchema(input *arrow.Schema) error {
	if err := w.finishStreams(); err != nil { // batches in flight have the old schema
		return err
	}
	if w.isReplaced() {
		if err := w.moveToSuccessor(); err != nil {
			return err
		}
		return w.refreshSchema(input)
	}
	input = w.renames.Schema(input)
	return retry(w.ctx, w.options.RetryTimeout, func() error {
		table, err := w.client.DescribeTableBriefly(w.ctx, w.table.Name)
		if err == nil && table.ID == w.table.ID && table.Options.AddColumns && !w.options.Delete {
			if path := arrowcast.Removed(w.table.Schema(), table.Schema(), input.Fields()...); path != "" {
				return plain(status.Errorf(codes.Aborted, "column %q was renamed or dropped since this write began", path))
			}
			table, err = w.client.AddColumns(w.ctx, table.Name, input)
		}
		if err != nil {
			return err
		}
		if table.ID != w.table.ID {
			return errOtherTable(w.table, table)
		}
		w.table.Schemas, w.input = table.Schemas, nil
		return nil
	})
}

// pinSchema makes a ticket for the newest schema, in which a selected or filtered column no longer has its name, ask for the last version
// that has them all. It reports whether that changed the ticket.
func (s *scanner) pinSchema(ctx context.Context, ticket *flightrpc.Scan) bool {
	if ticket.SchemaID != nil || (len(ticket.Columns) == 0 && ticket.Filter == "") {
		return false
	}
	table, err := s.client.DescribeTableBriefly(ctx, s.table.Name)
	if err != nil || table.ID != s.table.ID {
		return false
	}
	for id, schema := range slices.Backward(table.Schemas) {
		_, selectErr := arrowcast.Positional(schema.Schema).Select(ticket.Columns)
		if _, err := compileFilter(ticket.Selection, schema.Schema); err == nil && selectErr == nil {
			ticket.SchemaID = new(int16(id))
			return true
		}
	}
	return false
}
