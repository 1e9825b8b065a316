package flightrpc

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// NextRange removes the first range from a ticket with Ranges, and returns the ticket for its bucket.
func (s *Scan) NextRange() (Scan, error) {
	fields := []uint64{0, 0}
	if s.Pinned {
		fields = []uint64{0, 0, 0, 0}
	} else if s.Planned != nil {
		fields = []uint64{0, 0, 0}
	}
	for i := range fields {
		value, n := binary.Uvarint(s.Ranges)
		if n <= 0 || value > math.MaxInt64/2 || (i == 1 && value > math.MaxInt32) {
			return Scan{}, errors.New("the ranges of the ticket are malformed")
		}
		fields[i] = value
		s.Ranges = s.Ranges[n:]
	}
	t := *s
	t.Ranges = nil
	t.Bucket = protocol.Bucket{Table: t.Bucket.Table, Bucket: int32(fields[1])}
	if fields[0] > 0 {
		t.Bucket.Partition = new(int64(fields[0] - 1))
	}
	if t.Pinned {
		t.Offset = new(int64(fields[2]))
		t.To = new(int64(fields[2] + fields[3]))
	} else if t.Planned != nil {
		t.Planned = &Planned{Offset: int64(fields[2]), LastCommit: t.Planned.LastCommit, IsPreferred: t.Planned.IsPreferred}
	}
	return t, nil
}

// Plan returns the tickets of a read, each for one bucket or a part of one. Together they have all rows of a SQL statement or none.
// Buckets without rows may be left out.
func (c *Conn) Plan(ctx context.Context, read Read) (tickets []Scan, _ error) {
	ctx, cancel := context.WithTimeout(ctx, ActionTimeout(ActionCountRows))
	defer cancel()
	info, err := c.flight.GetFlightInfo(c.withIndex(ctx), &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: JSON(read)})
	if err != nil {
		return nil, err
	}
	for _, endpoint := range info.Endpoint {
		var ticket Scan
		if err := json.Unmarshal(endpoint.GetTicket().GetTicket(), &ticket); err != nil {
			return nil, err
		}
		if ticket.Ranges == nil {
			tickets = append(tickets, ticket)
		}
		for len(ticket.Ranges) > 0 {
			one, err := ticket.NextRange()
			if err != nil {
				return nil, err
			}
			tickets = append(tickets, one)
		}
	}
	return tickets, nil
}
