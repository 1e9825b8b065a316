package flightserver

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/flight"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// workerActions are those that db.sql needs. They change no table.
var workerActions = []string{
	flightrpc.ActionListTables, flightrpc.ActionDescribeTable, flightrpc.ActionCountRows, flightrpc.ActionPlanFiles, flightrpc.ActionHoldFiles,
	flightrpc.ActionCaptureOffsets, tableservice.ActionFindTables, tableservice.ActionListPlainViews, tableservice.ActionBeginChange,
}

var errNotForWorkers = status.Error(codes.PermissionDenied, "a SQL worker may only read tables")

// NewForWorkers returns a server for SQL workers. It only reads, whatever else their users may do, and has no Flight SQL.
// The actions of the options must change nothing.
func NewForWorkers(o Options) *Server {
	return newServer(o, func(s *service) flightpb.FlightServiceServer { return &workerService{service: s} })
}

// workerService leaves all other calls unimplemented.
type workerService struct {
	flight.BaseFlightServer
	service *service
}

func (w *workerService) GetFlightInfo(ctx context.Context, descriptor *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	if sqlhandler.IsCommand(descriptor.Cmd) {
		return nil, errNotForWorkers
	}
	return w.service.GetFlightInfo(ctx, descriptor)
}

func (w *workerService) DoGet(ticket *flight.Ticket, stream flight.FlightService_DoGetServer) error {
	if sqlhandler.IsCommand(ticket.Ticket) {
		return errNotForWorkers
	}
	return w.service.DoGet(ticket, workerStream{stream})
}

// workerStream tells the table service that a SQL worker reads.
type workerStream struct {
	flight.FlightService_DoGetServer
}

func (s workerStream) Context() context.Context {
	return tableservice.AsSQLWorker(s.FlightService_DoGetServer.Context())
}

// DoExchange has the lookups of views' rounds. None of its calls writes.
func (w *workerService) DoExchange(stream flight.FlightService_DoExchangeServer) error {
	return w.service.DoExchange(stream)
}

func (w *workerService) DoAction(request *flight.Action, stream flight.FlightService_DoActionServer) error {
	if _, isAdded := w.service.o.Actions[request.Type]; !isAdded && !slices.Contains(workerActions, request.Type) {
		return errNotForWorkers
	}
	return w.service.DoAction(request, stream)
}
