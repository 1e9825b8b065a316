package grpcauth

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

func TestADelegateHasTheSessionQuotaAndLifetimeOfItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := securitytest.New(t)
		f.Limit(quota.Fetch, 3e5)
		var caller context.Context
		delegate := auth.Delegate{Caller: func() context.Context { return caller }}
		call := func(from net.Addr, handle func(grpc.ServerStream) error) codes.Code {
			stream := endlessStream{ctx: peer.NewContext(t.Context(), &peer.Peer{Addr: from})}
			return status.Code(interceptDelegate(f.Quotas())(nil, stream, nil, func(_ any, s grpc.ServerStream) error { return handle(s) }))
		}
		require.Equal(t, codes.PermissionDenied, call(delegate, nil))
		require.Equal(t, codes.PermissionDenied, call(&net.UnixAddr{}, nil))

		session := &auth.Session{Principal: "User:alice", Expires: time.Now().Add(time.Minute)}
		caller = auth.NewContext(t.Context(), session)
		sent := 0
		require.Equal(t, codes.Unauthenticated, call(delegate, func(s grpc.ServerStream) error {
			require.Same(t, session, auth.FromContext(s.Context()))
			for s.SendMsg(&flightrpc.Frame{Body: [][]byte{make([]byte, 10_000)}}) == nil {
				sent += 10_000
			}
			return nil
		}))
		require.InEpsilon(t, 60*3e5, sent, 0.03)
		require.Equal(t, codes.Unauthenticated, call(delegate, nil))

		anonymous, leave := context.WithCancel(t.Context())
		caller = anonymous
		require.Equal(t, codes.OK, call(delegate, func(s grpc.ServerStream) error {
			require.Nil(t, auth.FromContext(s.Context()))
			leave()
			<-s.Context().Done()
			return nil
		}))
	})
}
