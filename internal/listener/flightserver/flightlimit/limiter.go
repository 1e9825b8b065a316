// Package flightlimit bounds the memory of the messages that a Flight server receives.
//
// gRPC has one size limit for all calls, and reads and decompresses a whole message before any handler sees it. This package reads
// the length of each message itself, compares it with what the call needs, and takes a share of a budget before it reads on. While
// a message waits, HTTP/2 flow control holds its sender back.
package flightlimit

import (
	"context"

	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// MaxDocumentBytes bounds a message that is not a batch: a JSON document of 8 MiB, and a schema.
	MaxDocumentBytes = 9 << 20
	// freeBytes bounds a message that needs no share of a budget, and every message of a health check or a handshake.
	freeBytes = 16 << 10
	// largeBytes is the size above which batches have a budget of their own, so that a long upload does not hold up the usual ones.
	largeBytes = 4 << 20
	// maxWaitingDocuments bounds the calls that wait for memory before they are authorized. Each holds a flow-control window.
	maxWaitingDocuments = 256
)

// Scope says where the batches of a call go. A batch for a table keeps its share while other nodes receive its parts, so with one
// budget for both scopes two nodes could wait for each other.
type Scope int

// The scopes.
const (
	Table Scope = iota
	Bucket
)

// budgets are the memory budgets of one kind of message. The holder of a share of small or large may wait for one of decompressed.
type budgets struct{ small, large, decompressed *budget.Budget }

func (b *budgets) forSize(bytes int) *budget.Budget {
	if bytes > largeBytes {
		return b.large
	}
	return b.small
}

// Limiter holds the budgets of one server. A message above its budget is received alone.
type Limiter struct {
	window    int32
	documents budgets
	batches   [2]budgets // by Scope
}

// New returns a limiter whose budgets draw on the plan's pool.
func New(plan memplan.Plan) *Limiter {
	l := &Limiter{window: int32(plan.Bytes(memplan.FlightWindow))}
	documents := plan.NewBudget(memplan.Documents)
	l.documents = budgets{small: documents, large: documents, decompressed: plan.NewBudget(memplan.Documents)}
	for scope := range l.batches {
		l.batches[scope] = budgets{
			small:        plan.NewBudget(memplan.SmallBatches),
			large:        plan.NewBudget(memplan.LargeBatches),
			decompressed: plan.NewBudget(memplan.SmallBatches),
		}
	}
	return l
}

// ServerOptions must precede other interceptors. The services must be registered through [Registrar].
func (l *Limiter) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		// The window is what a call holds of a message that waits. Left to itself, gRPC widens it to 16 MiB.
		grpc.StaticStreamWindowSize(l.window),
		grpc.StaticConnWindowSize(16 << 20),           // holds nothing: gRPC renews it as bytes arrive
		grpc.MaxRecvMsgSize(protocol.MaxMessageBytes), // only the fallback goes through gRPC's parser
		grpc.ChainStreamInterceptor(l.intercept),
	}
}

func (l *Limiter) intercept(service any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	t, _ := grpc.ServerTransportStreamFromContext(ss.Context()).(transport) // nil selects the fallback
	r := &Receiver{ServerStream: ss, limiter: l, transport: t, single: !info.IsClientStream, maxDocument: MaxDocumentBytes}
	switch info.FullMethod {
	case "/arrow.flight.protocol.FlightService/Handshake", "/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch", "/grpc.health.v1.Health/List":
		r.maxDocument = freeBytes
	}
	r.ctx = context.WithValue(ss.Context(), contextKey{}, r)
	defer r.close()
	return handle(service, r)
}

type contextKey struct{}

// FromContext returns the receiver of a call.
func FromContext(ctx context.Context) *Receiver { return ctx.Value(contextKey{}).(*Receiver) }

// Registrar registers unary methods as streams of one message, which is the same on the wire. A unary interceptor would run only
// after the request is in memory; this way stream interceptors see every call before any of it is read.
type Registrar struct{ Server *grpc.Server }

// RegisterService implements grpc.ServiceRegistrar.
func (r Registrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	streams := *desc
	streams.Methods, streams.Streams = nil, append([]grpc.StreamDesc{}, desc.Streams...)
	for _, m := range desc.Methods {
		streams.Streams = append(streams.Streams, grpc.StreamDesc{
			StreamName: m.MethodName, ServerStreams: true,
			Handler: func(service any, ss grpc.ServerStream) error {
				reply, err := m.Handler(service, ss.Context(), ss.RecvMsg, nil)
				if err != nil {
					return err
				}
				return ss.SendMsg(reply)
			},
		})
	}
	r.Server.RegisterService(&streams, service)
}
