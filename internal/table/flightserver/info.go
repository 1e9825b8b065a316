package flightserver

import (
	"context"
	"errors"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// relative leaves out the address of a server that is alone, so that clients keep theirs behind a forwarded port.
func (s *service) relative(node protocol.Node) protocol.Node {
	if !s.Meta.View().Clustered() && node.ID == s.NodeID {
		node.Address = ""
	}
	return node
}

// describe returns a table or topic.
func (s *service) describe(name string) (*protocol.Table, error) {
	d := &protocol.Table{Name: protocol.FullName(name), Buckets: []protocol.Placement{}}
	if _, topic := protocol.SplitName(name); tablecatalog.IsTopic(name) {
		leaders, err := s.topicLeaders(topic)
		if err != nil {
			return nil, err
		}
		d.Schemas, d.Options.Buckets = []protocol.Schema{{Schema: s.Topics.Schema()}}, int32(len(leaders))
		for i, leader := range leaders {
			d.Buckets = append(d.Buckets, protocol.Placement{Bucket: protocol.Bucket{Topic: topic, Bucket: int32(i)}, Leader: s.relative(s.node(leader))})
		}
		return d, nil
	}
	t, err := s.Catalog.Table(name)
	if err != nil {
		return nil, err
	}
	d.ID, d.CreatedMs, d.Options = uint64(t.ID), t.CreatedMs, t.Options
	for _, v := range t.Versions {
		d.Schemas = append(d.Schemas, protocol.Schema{Schema: v.Schema})
	}
	for p := range t.Partitions() {
		for n, b := range p.Buckets() {
			d.Buckets = append(d.Buckets, protocol.Placement{
				Bucket: wireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}), PartitionKey: p.Key,
				Leader: s.relative(s.node(s.Tablets.Leader(b))),
			})
		}
	}
	return d, nil
}

// readPlan is a checked descriptor.
type readPlan struct {
	table  *protocol.Table
	schema *arrow.Schema
	ticket protocol.Scan // without its bucket
}

func (s *service) plan(ctx context.Context, descriptor *flight.FlightDescriptor) (p readPlan, err error) {
	read := protocol.Read{Op: protocol.OpRead, Path: descriptor.Path}
	if descriptor.Type == flight.DescriptorCMD {
		if read, err = parse[protocol.Read](descriptor.Cmd); err != nil {
			return p, err
		}
	}
	if read.Op != protocol.OpRead {
		return p, invalid("unknown op %q: this call takes %q", read.Op, protocol.OpRead)
	}
	name, err := nameOf(read.Path)
	if err != nil {
		return p, err
	}
	if err := authorize(ctx, read.Op, name); err != nil {
		return p, err
	}
	s.catchUp(ctx)
	return s.planTable(name, read.Selection)
}

func (s *service) planTable(name string, selection protocol.Selection) (p readPlan, err error) {
	if p.table, err = s.describe(name); err != nil {
		return p, err
	}
	keyed := len(p.table.Options.PrimaryKey) > 0
	p.ticket = protocol.Scan{
		Op: protocol.OpScan, Selection: selection, SchemaID: new(int16(len(p.table.Schemas) - 1)),
		Snapshot: keyed && !selection.Changes, MaxBytes: -1, Forward: true,
	}
	_, p.schema, err = checkScan(p.ticket, arrowcast.Positional(p.table.Schema()), keyed)
	return p, err
}

func (s *service) GetSchema(ctx context.Context, descriptor *flight.FlightDescriptor) (*flight.SchemaResult, error) {
	p, err := s.plan(ctx, descriptor)
	if err != nil {
		return nil, err
	}
	return &flight.SchemaResult{Schema: arrowbatch.EncodeSchema(arrowcast.WithExtensions(p.schema))}, nil
}

// GetFlightInfo fixes the end of each bucket's range, so that a ticket returns the same rows each time.
func (s *service) GetFlightInfo(ctx context.Context, descriptor *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	p, err := s.plan(ctx, descriptor)
	if err != nil {
		return nil, err
	}
	tickets := p.tickets()
	if p.ticket.Snapshot {
		return s.flightInfo(descriptor, p, tickets), nil
	}
	starts := make([]int64, len(tickets))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(16)
	for i := range tickets {
		group.Go(func() error {
			return s.atLeader(groupCtx, tickets[i].Bucket, func(peer *flightrpc.Conn) (err error) {
				starts[i], err = s.pin(groupCtx, peer, &tickets[i])
				return err
			})
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	total := int64(-1)
	if p.table.ID != 0 { // the offsets of a topic have gaps
		total = 0
		for i, t := range tickets {
			*t.To = starts[i] + min(*t.To-starts[i], valueOr(t.Limit, math.MaxInt64)-total)
			total += *t.To - starts[i]
		}
	}
	info := s.flightInfo(descriptor, p, tickets)
	info.TotalRecords = total
	return info, nil
}

func (p readPlan) tickets() []protocol.Scan {
	tickets := make([]protocol.Scan, len(p.table.Buckets))
	for i, placement := range p.table.Buckets {
		tickets[i] = p.ticket
		tickets[i].Bucket = placement.Bucket
	}
	return tickets
}

// pin replaces a ticket's times and open end with offsets, and returns its first offset.
func (s *service) pin(ctx context.Context, peer *flightrpc.Conn, t *protocol.Scan) (int64, error) {
	on := protocol.OnBucket{Bucket: t.Bucket}
	offsetAt := func(ms *int64) (int64, error) {
		result, err := ask(ctx, peer, protocol.ActionListOffsets, s.listOffsets,
			protocol.ListOffsets{OnBucket: on, Spec: protocol.OffsetSpec{Kind: "timestamp", Timestamp: ms}})
		return result.Offset, err
	}
	if t.Timestamp != nil {
		offset, err := offsetAt(t.Timestamp)
		if err != nil {
			return 0, err
		}
		t.Offset, t.Timestamp = &offset, nil
	}
	state, err := ask(ctx, peer, protocol.ActionDescribeBucket, s.describeBucket, on)
	from, to := valueOr(t.Offset, state.LogStart), min(valueOr(t.To, math.MaxInt64), state.HighWatermark)
	if err == nil && t.ToTimestamp != nil && *t.ToTimestamp <= s.Now().UnixMilli() {
		to, err = offsetAt(t.ToTimestamp)
	}
	if err != nil {
		return 0, err
	}
	if from < state.LogStart || from > state.HighWatermark {
		return 0, tablet.OutOfRange(from, state.LogStart, state.HighWatermark)
	}
	t.To, t.ToTimestamp = new(max(from, to)), nil
	return from, nil
}

// ask runs an action on a peer, or here if that is nil.
func ask[Body, Result any](
	ctx context.Context, peer *flightrpc.Conn, action string, local func(context.Context, Body) (Result, error), body Body,
) (result Result, err error) {
	if peer == nil {
		return local(ctx, body)
	}
	err = peer.Action(ctx, action, body, &result)
	return result, err
}

func valueOr[T any](p *T, fallback T) T {
	if p == nil {
		return fallback
	}
	return *p
}

func (s *service) flightInfo(descriptor *flight.FlightDescriptor, p readPlan, tickets []protocol.Scan) *flight.FlightInfo {
	info := &flight.FlightInfo{Schema: arrowbatch.EncodeSchema(arrowcast.WithExtensions(p.schema)), FlightDescriptor: descriptor, TotalRecords: -1, TotalBytes: -1}
	scheme := "grpc://"
	if s.TLS {
		scheme = "grpc+tls://"
	}
	for i, placement := range p.table.Buckets {
		placement.Leader, _ = s.leader(placement.Bucket) // without a leader, any node takes the ticket
		endpoint := &flight.FlightEndpoint{Ticket: &flight.Ticket{Ticket: flightrpc.JSON(tickets[i])}, AppMetadata: flightrpc.JSON(placement)}
		if placement.Leader.Address != "" {
			endpoint.Location = []*flight.Location{{Uri: scheme + placement.Leader.Address}}
		}
		info.Endpoint = append(info.Endpoint, endpoint)
	}
	return info
}

// ListFlights lists all tables, or those of the database that the criteria name.
func (s *service) ListFlights(criteria *flight.Criteria, stream flight.FlightService_ListFlightsServer) error {
	tables, err := s.listTables(stream.Context(), protocol.ListTables{Database: string(criteria.Expression)})
	if err != nil {
		return err
	}
	for _, name := range tables.Names {
		p, err := s.planTable(name, protocol.Selection{})
		if err == nil {
			database, table := protocol.SplitName(name)
			err = stream.Send(s.flightInfo(&flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{database, table}}, p, p.tickets()))
		}
		if err != nil && !errors.Is(err, tablecatalog.ErrNotFound) {
			return err
		}
	}
	return nil
}
