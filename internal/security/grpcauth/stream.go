package grpcauth

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/security/quota"
)

// guardedStream throttles each message of data and checks the rights of the call again before it passes.
type guardedStream struct {
	grpc.ServerStream
	quotas *quota.Limiter
	client quota.Client
	writes bool // data flows to the server, and what is sent back are acknowledgements
	ended  atomic.Pointer[error]
}

// RecvMsg implements grpc.ServerStream.
func (s *guardedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil || !s.writes {
		return err
	}
	return s.admit(quota.Produce, m)
}

// SendMsg implements grpc.ServerStream.
func (s *guardedStream) SendMsg(m any) error {
	if !s.writes {
		if err := s.admit(quota.Fetch, m); err != nil {
			return err
		}
	}
	return s.ServerStream.SendMsg(m)
}

func (s *guardedStream) admit(kind quota.Kind, m any) error {
	ctx := s.Context()
	if s.quotas.Active() {
		if pause := s.quotas.Charge(kind, s.client, float64(sizeOf(m))); pause > 0 {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return status.FromContextError(ctx.Err()).Err()
			}
		}
	}
	if err := auth.Recheck(ctx); err != nil {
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
