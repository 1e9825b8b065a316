package tableclient

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// endsBetweenStatements reports whether a read takes its ends from the server's plan. Each bucket would otherwise end where its scan
// finds it, which may be within a SQL statement.
func endsBetweenStatements(table *protocol.Table, o ReadOptions) bool {
	endsNow := o.Until == Latest() || (o.Until == Position{} && !o.Follow)
	return endsNow && o.Buckets == nil && table.ID != 0
}

// plannedEnds returns a ticket for each bucket that may have matching rows, which ends where no statement is half appended.
func (c *Client) plannedEnds(ctx context.Context, table string, selection flightrpc.Selection) (ends []flightrpc.Scan, _ error) {
	database, name := protocol.SplitName(table)
	read := flightrpc.Read{
		Op: flightrpc.OpRead, Path: []string{database, name}, Selection: selection,
		StoredBatches: true, // which keeps each bucket in one ticket
	}
	ctx = flightrpc.WithStaleReads(ctx) // Read applies the caller's choice
	err := retry(ctx, DefaultRetryTimeout, func() error {
		_, err := c.anyNode(ctx, func(conn *flightrpc.Conn) (err error) {
			ends, err = conn.Plan(ctx, read)
			return err
		})
		return err
	})
	return ends, err
}

// Ends returns the end of each bucket of a table, at a moment when they have all rows of each SQL statement or none. A high watermark
// may lie within a statement. It waits for the statements that are appending, and needs the right to read the table.
func (c *Client) Ends(ctx context.Context, table *protocol.Table) ([]protocol.BucketOffset, error) {
	tickets, err := c.plannedEnds(ctx, table.Name, flightrpc.Selection{Changes: len(table.Options.PrimaryKey) > 0})
	if err != nil {
		return nil, err
	}
	var ends []protocol.BucketOffset
	for _, ticket := range tickets {
		if ticket.To != nil {
			ends = append(ends, protocol.BucketOffset{Bucket: ticket.Bucket, Offset: *ticket.To})
		}
	}
	return ends, nil
}

// endBetweenStatements gives the tickets their ends, and adds those of the partitions that statements have created meanwhile.
func (s *scanner) endBetweenStatements(ctx context.Context, from Position) error {
	selection := flightrpc.Selection{Columns: s.template.Columns, Changes: s.template.Changes, Filter: s.template.Filter}
	ends, err := s.client.plannedEnds(ctx, s.table.Name, selection)
	if err != nil {
		return err
	}
	known := map[string]flightrpc.Scan{}
	for _, ticket := range s.tickets {
		known[ticket.Bucket.String()] = ticket
	}
	var tickets []flightrpc.Scan
	for _, end := range ends {
		if end.Bucket.Table != s.table.ID { // the tickets read the old table of a rebuild, which no statement changes
			return nil
		}
		if end.Limit != nil { // it stands for a result without buckets
			continue
		}
		ticket, isKnown := known[end.Bucket.String()]
		if !isKnown {
			ticket = s.template
			ticket.Bucket = end.Bucket
			ticket.Offset, ticket.Timestamp = from.fields()
		}
		ticket.To = end.To
		ticket.Planned = end.Planned
		tickets = append(tickets, ticket)
	}
	s.tickets = tickets
	return nil
}
