package grpcauth

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// guardedStream throttles each message of data and checks the rights of the call again before it passes.
type guardedStream struct {
	grpc.ServerStream
	quotas *quota.Limiter
	client quota.Client
	writes bool // data flows to the server, and what is sent back are acknowledgements
	ended  atomic.Pointer[error]
	resume time.Time // of receiving
}

func (s *guardedStream) serve(service any, handle grpc.StreamHandler) error {
	err := handle(service, s)
	if ended := s.ended.Load(); ended != nil {
		return *ended // the handler may have wrapped it beyond recognition
	}
	return err
}

// RecvMsg implements grpc.ServerStream. The pause for a message comes before the next one, because a message that was received
// holds memory for which other clients may wait.
func (s *guardedStream) RecvMsg(m any) error {
	if !s.writes {
		return s.ServerStream.RecvMsg(m)
	}
	if err := s.pause(time.Until(s.resume)); err != nil {
		return err
	}
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	s.resume = time.Now().Add(s.charge(quota.Produce, m))
	return s.recheck()
}

// SendMsg implements grpc.ServerStream.
func (s *guardedStream) SendMsg(m any) error {
	if s.writes {
		return s.ServerStream.SendMsg(m)
	}
	if err := s.pause(s.charge(quota.Fetch, m)); err != nil {
		return err
	}
	if err := s.recheck(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

func (s *guardedStream) charge(kind quota.Kind, m any) (pause time.Duration) {
	if !s.quotas.Active() {
		return 0
	}
	return s.quotas.Charge(kind, s.client, float64(sizeOf(m)))
}

func (s *guardedStream) pause(d time.Duration) error {
	if d > 0 && backoff.Sleep(s.Context(), d) != nil {
		return status.FromContextError(s.Context().Err()).Err()
	}
	return nil
}

func (s *guardedStream) recheck() error {
	if err := auth.Recheck(s.Context()); err != nil {
		ended := statusOf(err)
		s.ended.Store(&ended)
		return ended
	}
	return nil
}

// sizeOf returns the encoded size of a message. Messages with a codec of their own report it themselves.
func sizeOf(m any) int {
	if sized, ok := m.(interface{ Size() int }); ok {
		return sized.Size()
	}
	message, _ := m.(proto.Message)
	return proto.Size(message)
}
