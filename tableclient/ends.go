package tableclient

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// endsBetweenStatements reports whether a read takes its ends from the server's plan. Each bucket would otherwise end where its scan
// finds it, which may be within a SQL statement.
func endsBetweenStatements(table *protocol.Table, o ReadOptions) bool {
	endsNow := o.Until == Latest() || (o.Until == Position{} && !o.Follow)
	return endsNow && table.ID != 0
}

// plannedEnds returns a ticket for each bucket that may have matching rows, which ends where no statement is half appended.
func (c *Client) plannedEnds(ctx context.Context, table string, selection flightrpc.Selection, retryFor time.Duration) (ends []flightrpc.Scan, _ error) {
	database, name := protocol.SplitName(table)
	read := flightrpc.Read{
		Op: flightrpc.OpRead, Path: []string{database, name}, Selection: selection,
		StoredBatches: true, // which keeps each bucket in one ticket
	}
	ctx = flightrpc.WithStaleReads(ctx) // Read applies the caller's choice
	err := retry(ctx, retryFor, func() error {
		_, err := c.anyNode(ctx, func(conn *flightrpc.Conn) (err error) {
			ends, err = conn.Plan(ctx, read)
			return err
		})
		return err
	})
	return ends, err
}

// plannedEndsIfAvailable is [Client.plannedEnds] by bucket, for a read of chosen buckets. The plan needs all buckets, and such a read
// must work while others are unavailable. It then gets a warning, and no ends.
func (c *Client) plannedEndsIfAvailable(ctx context.Context, table string, selection flightrpc.Selection) map[string]flightrpc.Scan {
	tickets, err := c.plannedEnds(ctx, table, selection, 0)
	if err != nil && ctx.Err() == nil {
		flightrpc.Report(ctx, []string{"the read may have only some rows of a SQL statement, since the ends of " + table + " are unknown: " + err.Error()})
	}
	ends := map[string]flightrpc.Scan{}
	for _, ticket := range tickets {
		if ticket.Limit == nil { // otherwise it stands for a result without buckets
			ends[ticket.Bucket.String()] = ticket
		}
	}
	return ends
}

// Ends returns the end of each bucket of a table, at a moment when they have all rows of each SQL statement or none. A high watermark
// may lie within a statement. It waits for the statements that are appending, and needs the right to read the table.
//
// If buckets are chosen, it returns only theirs. While another bucket is unavailable, those are high watermarks, with a warning.
func (c *Client) Ends(ctx context.Context, table *protocol.Table, chosen ...protocol.Bucket) ([]protocol.BucketOffset, error) {
	selection := flightrpc.Selection{Changes: len(table.Options.PrimaryKey) > 0}
	if len(chosen) > 0 {
		return c.endsOf(ctx, chosen, c.plannedEndsIfAvailable(ctx, table.Name, selection))
	}
	tickets, err := c.plannedEnds(ctx, table.Name, selection, DefaultRetryTimeout)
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

// endsOf returns the planned ends of some buckets, and the high watermarks of those that have none.
func (c *Client) endsOf(ctx context.Context, buckets []protocol.Bucket, planned map[string]flightrpc.Scan) ([]protocol.BucketOffset, error) {
	ends := make([]protocol.BucketOffset, len(buckets))
	for i, bucket := range buckets {
		end := planned[bucket.String()].To
		if end == nil {
			state, err := c.DescribeBucket(ctx, bucket)
			if err != nil {
				return nil, err
			}
			end = &state.HighWatermark
		}
		ends[i] = protocol.BucketOffset{Bucket: bucket, Offset: *end}
	}
	return ends, nil
}

// endBetweenStatements gives the tickets their ends. A read of a whole table also gets the partitions that statements have created meanwhile.
func (s *scanner) endBetweenStatements(ctx context.Context, from Position) error {
	selection := flightrpc.Selection{Columns: s.template.Columns, Changes: s.template.Changes, Filter: s.template.Filter}
	if !s.wholeTable {
		ends := s.client.plannedEndsIfAvailable(ctx, s.table.Name, selection)
		for i, ticket := range s.tickets {
			if end, isPlanned := ends[ticket.Bucket.String()]; isPlanned {
				s.tickets[i].To = end.To
				s.tickets[i].Planned = end.Planned
			}
		}
		return nil
	}
	ends, err := s.client.plannedEnds(ctx, s.table.Name, selection, DefaultRetryTimeout)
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
