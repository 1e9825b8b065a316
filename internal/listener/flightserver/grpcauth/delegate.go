package grpcauth

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// DelegateOptions is [ServerOptions] for a server whose connections come from an [auth.Delegate]. Each call has the rights and
// quotas of the delegate's current caller, and ends with that caller. Headers grant nothing.
func DelegateOptions(quotas *quota.Limiter) []grpc.ServerOption {
	return []grpc.ServerOption{grpc.MaxHeaderListSize(maxHeaderBytes), grpc.ChainStreamInterceptor(interceptDelegate(quotas))}
}

func interceptDelegate(quotas *quota.Limiter) grpc.StreamServerInterceptor {
	return func(service any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		caller := callerOf(ss.Context())
		if caller == nil {
			return status.Error(codes.PermissionDenied, "no statement is running")
		}
		if err := auth.Recheck(caller); err != nil {
			return statusOf(err)
		}
		ctx, cancel := context.WithCancel(auth.OnBehalfOf(ss.Context(), caller))
		defer cancel()
		defer context.AfterFunc(caller, cancel)()
		client := quota.Client{User: auth.FromContext(caller).UserName(), ID: last(metadata.ValueFromIncomingContext(caller, "client-id"))}
		guarded := &guardedStream{ServerStream: sessionStream{ss, ctx}, quotas: quotas, client: client}
		return guarded.serve(service, handle)
	}
}

func callerOf(ctx context.Context) context.Context {
	if p, ok := peer.FromContext(ctx); ok {
		if delegate, ok := p.Addr.(auth.Delegate); ok {
			return delegate.Caller()
		}
	}
	return nil
}
