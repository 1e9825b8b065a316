package flightserver

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (s *service) plan(ctx context.Context, descriptor *flight.FlightDescriptor) (_ *tableservice.Plan, err error) {
	read := flightrpc.Read{Op: flightrpc.OpRead, Path: descriptor.Path}
	if descriptor.Type == flight.DescriptorCMD {
		if read, err = parse[flightrpc.Read](descriptor.Cmd); err != nil {
			return nil, err
		}
	}
	if read.Op != flightrpc.OpRead {
		return nil, invalid("unknown op %q: this call takes %q", read.Op, flightrpc.OpRead)
	}
	name, err := tableservice.NameOf(read.Path)
	if err != nil {
		return nil, err
	}
	ctx = withStaleReads(ctx)
	if err := s.o.Tables.Feeds.CheckBeforeRead(ctx, name); err != nil {
		return nil, err
	}
	p, err := s.o.Tables.Plans.Plan(ctx, name, read.Selection)
	if err != nil {
		return nil, err
	}
	if read.StoredBatches {
		p.KeepStoredBatches()
	}
	return p, s.o.Tables.Feeds.CheckRead(ctx, name, arrowcast.Names(p.Schema), read.Filter)
}

// withStaleReads applies the caller's [flightrpc.StaleReadsHeader].
func withStaleReads(ctx context.Context) context.Context {
	if slices.Contains(metadata.ValueFromIncomingContext(ctx, flightrpc.StaleReadsHeader), "true") {
		return tableservice.WithStaleReads(ctx)
	}
	return ctx
}

func (s *service) GetSchema(ctx context.Context, descriptor *flight.FlightDescriptor) (*flight.SchemaResult, error) {
	if sqlhandler.IsCommand(descriptor.Cmd) {
		schema, err := s.sql.Calls().GetSchema(ctx, descriptor)
		return schema, withoutRedirect(err)
	}
	p, err := s.plan(tableservice.WithStaleReads(ctx), descriptor) // it reads no rows
	if err != nil {
		return nil, err
	}
	return &flight.SchemaResult{Schema: arrowbatch.EncodeSchema(arrowcast.WithExtensions(p.Schema))}, nil
}

func (s *service) GetFlightInfo(ctx context.Context, descriptor *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	if sqlhandler.IsCommand(descriptor.Cmd) {
		info, err := s.sql.Calls().GetFlightInfo(ctx, descriptor)
		return info, withoutRedirect(err)
	}
	ctx, warnings := warning.Collect(ctx)
	p, err := s.plan(ctx, descriptor)
	if err != nil {
		return nil, err
	}
	if err := s.o.Tables.Plans.Pin(ctx, p); err != nil {
		return nil, err
	}
	info := s.flightInfo(descriptor, p)
	info.AppMetadata = flightrpc.WithWarnings(nil, warnings.Take())
	return info, nil
}

func (s *service) flightInfo(descriptor *flight.FlightDescriptor, p *tableservice.Plan) *flight.FlightInfo {
	info := &flight.FlightInfo{
		Schema: arrowbatch.EncodeSchema(arrowcast.WithExtensions(p.Schema)), FlightDescriptor: descriptor, TotalRecords: p.Rows, TotalBytes: -1,
	}
	scheme := "grpc://"
	if s.o.TLS {
		scheme = "grpc+tls://"
	}
	for _, e := range s.o.Tables.Plans.Endpoints(p) {
		endpoint := &flight.FlightEndpoint{Ticket: &flight.Ticket{Ticket: flightrpc.JSON(e.Ticket)}}
		if e.Placement != nil {
			endpoint.AppMetadata = flightrpc.JSON(e.Placement)
		}
		for _, address := range e.Addresses {
			endpoint.Location = append(endpoint.Location, &flight.Location{Uri: scheme + address})
		}
		info.Endpoint = append(info.Endpoint, endpoint)
	}
	return info
}

// ListFlights lists all tables, or those of the database that the criteria name.
func (s *service) ListFlights(criteria *flight.Criteria, stream flight.FlightService_ListFlightsServer) error {
	return s.o.Tables.Plans.PlanAll(stream.Context(), string(criteria.Expression), func(p *tableservice.Plan) error {
		database, table := protocol.SplitName(p.Table.Name)
		return stream.Send(s.flightInfo(&flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{database, table}}, p))
	})
}
