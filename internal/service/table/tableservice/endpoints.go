package tableservice

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/inorder"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// maxEndpointBytes keeps all endpoints within gRPC's default limit of 4 MiB for a message.
	maxEndpointBytes = 3 << 20
	// endpointOverhead is what an endpoint takes beside its ticket and partition key, with two long host names.
	endpointOverhead = 250
	// groupedEndpoints is about how many endpoints there are when each has several buckets.
	groupedEndpoints = 128
	// rangesAtOnce bounds the tickets that are decoded from a grouped one at a time.
	rangesAtOnce = 1024
	// A bucket is split into parts of at least splitRows, until a plan has about splitEndpoints.
	splitRows, splitEndpoints = 1 << 19, 32
)

// Endpoint is a part of a plan that a client fetches with one call.
type Endpoint struct {
	Ticket flightrpc.Scan
	// Placement is nil if the ticket reads several buckets.
	Placement *protocol.Placement
	// Addresses has the leader and then another node. If it is empty, the client keeps the address that it used.
	Addresses []string
}

// Endpoints returns one endpoint for each bucket of a plan, or for each part of a large one, so that clients can read in
// parallel. If that would be more than a client accepts, an endpoint has several buckets of one leader.
func (s *Plans) Endpoints(p *Plan) []Endpoint {
	endpoints, size := make([]Endpoint, len(p.Tickets)), 0
	for i, placement := range p.buckets {
		placement.Leader, _ = s.nodes.leader(placement.Bucket) // without a leader, any node takes the ticket
		endpoints[i] = Endpoint{Ticket: p.Tickets[i], Placement: &placement}
		if size <= maxEndpointBytes {
			ticket, _ := json.Marshal(p.Tickets[i]) // which cannot fail
			size += len(ticket) + len(placement.PartitionKey) + endpointOverhead
		}
	}
	grouped := size > maxEndpointBytes && p.Table.ID != 0 && (p.at == nil || !p.snapshot || p.selection.AtCommit != nil)
	if grouped {
		endpoints = groupEndpoints(endpoints)
	} else {
		endpoints = s.splitLarge(p, endpoints)
	}
	nodes := s.nodes.liveAddresses()
	for i := range endpoints {
		e := &endpoints[i]
		if leader := e.Placement.Leader.Address; leader != "" {
			e.Addresses = append([]string{leader}, fallback(nodes, leader, i)...)
		}
		if grouped {
			e.Placement = nil
		}
	}
	return endpoints
}

// splitLarge divides the ranges of pinned tickets. One with a limit or of stored batches stays whole.
func (s *Plans) splitLarge(p *Plan, whole []Endpoint) (split []Endpoint) {
	rowsOf := func(t flightrpc.Scan) int64 {
		if !t.Pinned || !t.Merge || t.Limit != nil {
			return 0
		}
		return *t.To - s.splittableFrom(p, t)
	}
	var total int64
	for _, e := range whole {
		total += rowsOf(e.Ticket)
	}
	for _, e := range whole {
		rows := rowsOf(e.Ticket)
		for parts := rows / max(splitRows, total/splitEndpoints); parts > 1; parts-- {
			first, from, to := e, *e.Ticket.Offset, *e.Ticket.To
			rows -= rows / parts
			setRange(&first.Ticket, from, to-rows)
			setRange(&e.Ticket, *first.Ticket.To, to)
			split = append(split, first)
		}
		split = append(split, e)
	}
	return split
}

// splittableFrom returns the offset from which a pinned ticket may be divided. Rows that only a sorted lake has stay together, since
// each part would decode the same files.
func (s *Plans) splittableFrom(p *Plan, t flightrpc.Scan) int64 {
	sortBy := p.Table.Options.SortBy
	if len(sortBy) == 0 || tablecatalog.IsUnsorted(sortBy) {
		return *t.Offset
	}
	extent, _ := tablethost.ExtentOf(s.meta.View(), bucketID(t.Bucket)) // the read reports the error
	return min(max(*t.Offset, extent.Evicted), *t.To)
}

// fallback returns a node other than the leader, if there is one. The nodes take turns.
func fallback(nodes []string, leader string, turn int) []string {
	others := slices.DeleteFunc(slices.Clone(nodes), func(address string) bool { return address == leader })
	if len(others) == 0 {
		return nil
	}
	return others[turn%len(others):][:1]
}

// groupEndpoints joins the endpoints of each leader. Ranges has a uvarint each for the partition id plus 1 and the bucket
// number, in a pinned ticket for the first offset and the number of rows, and in a planned one for its offset.
func groupEndpoints(single []Endpoint) (grouped []Endpoint) {
	perEndpoint := len(single)/groupedEndpoints + 1
	filling, buckets := map[int32]int{}, map[int32]int{} // by leader
	for _, e := range single {
		t, leader := e.Ticket, e.Placement.Leader.ID
		if t.Pinned && *t.Offset == *t.To && len(grouped) > 0 {
			continue
		}
		if buckets[leader]%perEndpoint == 0 {
			filling[leader] = len(grouped)
			e.Ticket = withoutRange(t)
			grouped = append(grouped, e)
		}
		buckets[leader]++
		ranges := &grouped[filling[leader]].Ticket.Ranges
		*ranges = appendRange(*ranges, t)
	}
	return grouped
}

// withoutRange returns a grouped ticket like t that has no bucket yet.
func withoutRange(t flightrpc.Scan) flightrpc.Scan {
	t.Bucket = protocol.Bucket{Table: t.Bucket.Table}
	t.Offset = nil
	t.To = nil
	return t
}

// appendRange adds the bucket of a ticket to the ranges of a grouped one.
func appendRange(ranges []byte, t flightrpc.Scan) []byte {
	ranges = binary.AppendUvarint(ranges, uint64(valueOr(t.Bucket.Partition, -1)+1))
	ranges = binary.AppendUvarint(ranges, uint64(t.Bucket.Bucket))
	if t.Pinned {
		ranges = binary.AppendUvarint(ranges, uint64(*t.Offset))
		ranges = binary.AppendUvarint(ranges, uint64(*t.To-*t.Offset))
	} else if t.Planned != nil {
		ranges = binary.AppendUvarint(ranges, uint64(t.Planned.Offset))
	}
	return ranges
}

// scanRanges sends the buckets of a grouped ticket one after the other.
func (s *Scans) scanRanges(ctx context.Context, grouped flightrpc.Scan, out Output) error {
	if grouped.Op != flightrpc.OpScan || grouped.SchemaID == nil || grouped.HasRange() || len(grouped.At) > 0 || grouped.Count || grouped.Explain {
		return invalid("ranges is only for the tickets of GetFlightInfo")
	}
	joined := &joinedOutput{out: out}
	for {
		atOnce := rangesAtOnce
		if grouped.Limit != nil { // each bucket's limit depends on the rows before it
			atOnce = 1
		}
		var tickets []flightrpc.Scan
		for len(tickets) == 0 || (len(tickets) < atOnce && len(grouped.Ranges) > 0) {
			t, err := grouped.NextRange()
			if err != nil {
				return invalid("%v", err)
			}
			if t.Limit != nil {
				t.Limit = new(*t.Limit - joined.rows)
			}
			tickets = append(tickets, t)
		}
		read := func(ctx context.Context, i int, emit inorder.Emit[scanned]) error {
			return s.Scan(withPart(ctx, i), tickets[i], newBucketOutput(tickets[i], func(next scanned, cost int64) error {
				next.hasWarning = isNewerThanPreferred(tickets[i], next.batch)
				return emit(next, cost)
			}))
		}
		if err := inorder.Each(ctx, len(tickets), read, joined.send); err != nil {
			return err
		}
		if len(grouped.Ranges) == 0 || joined.rows >= valueOr(grouped.Limit, math.MaxInt64) {
			return nil
		}
	}
}

// joinedOutput makes one result of the scans of several buckets.
type joinedOutput struct {
	out   Output
	begun bool
	rows  int64
}

func (j *joinedOutput) send(next scanned) error {
	if !j.begun {
		j.begun = true
		return j.out.Begin(next.schema)
	}
	if next.batch.Rows == 0 && !next.hasWarning {
		return nil
	}
	j.rows += next.batch.Rows
	next.batch.Info.Bucket = &next.bucket
	return j.out.Send(next.batch)
}
