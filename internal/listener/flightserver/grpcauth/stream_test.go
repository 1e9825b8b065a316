package grpcauth

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

type endlessStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s endlessStream) Context() context.Context { return s.ctx }
func (endlessStream) SendMsg(any) error          { return nil }
func (endlessStream) RecvMsg(any) error          { return nil }

func TestStreamsRunAtTheirQuotaUntilTheSessionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, body := securitytest.New(t), make([]byte, 10_000)
		f.Limit(quota.Produce, 1e5)
		f.Limit(quota.Fetch, 3e5)
		rate := func(method string, step func(grpc.ServerStream) error) (perSecond float64) {
			stream := endlessStream{ctx: auth.NewContext(t.Context(), &auth.Session{Principal: "User:alice", Expires: time.Now().Add(time.Minute)})}
			info := &grpc.StreamServerInfo{FullMethod: flightService + method}
			err := (&server{quotas: f.Quotas()}).intercept(nil, stream, info, func(_ any, s grpc.ServerStream) error {
				for step(s) == nil {
					perSecond += float64(len(body)) / 60
				}
				return nil
			})
			require.Equal(t, codes.Unauthenticated, status.Code(err))
			return perSecond
		}
		require.InEpsilon(t, 1e5, rate("DoPut", func(s grpc.ServerStream) error { return s.RecvMsg(&flight.FlightData{DataBody: body}) }), 0.03)
		require.InEpsilon(t, 3e5, rate("DoGet", func(s grpc.ServerStream) error { return s.SendMsg(&flightrpc.Frame{Body: [][]byte{body}}) }), 0.03)
	})
}
