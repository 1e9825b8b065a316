package etcd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// readFailed classifies the error of a read: nothing happened, and it may be retried unless etcd will never answer it.
func (b *Backend) readFailed(ctx context.Context, err error) error {
	return b.failed(ctx, err, meta.ErrUnavailable)
}

// writeFailed classifies the error of a write: without a reply, it may have been done.
func (b *Backend) writeFailed(ctx context.Context, err error) error {
	return b.failed(ctx, err, meta.ErrOutcomeUnknown)
}

func (b *Backend) failed(ctx context.Context, err, otherwise error) error {
	switch {
	case err == nil:
		return nil
	case b.life.Err() != nil:
		return meta.ErrClosed
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w: %s: %w", otherwise, ctx.Err(), b, err)
	case errors.Is(err, context.Canceled): // by the end of its route; the caller must not take it for its own cancellation
		return fmt.Errorf("%w: %s: a member stopped answering, or the leader changed", otherwise, b)
	case errors.Is(err, rpctypes.ErrNoSpace), errors.Is(err, rpctypes.ErrGRPCNoSpace):
		return fmt.Errorf("%w: %s: %w: raise etcd's quota or compact and defragment it, then disarm the alarm",
			meta.ErrNoSpace, b, err)
	case b.opened && isRefusedLogin(err):
		_ = backoff.Sleep(ctx, loginPause) // callers retry at once
		return fmt.Errorf("%w: %s: %w: restore the user in etcd, or restart with the new credentials", meta.ErrUnavailable, b, err)
	case isFinal(err):
		return fmt.Errorf("meta: %s: %w", b, err)
	}
	return fmt.Errorf("%w: %s: %w", otherwise, b, err)
}

// loginPause spaces failing logins, each of which costs etcd a bcrypt hash.
const loginPause = time.Second

// isRefusedLogin reports whether etcd refused the credentials, and so did nothing.
func isRefusedLogin(err error) bool {
	return errors.Is(err, rpctypes.ErrAuthFailed) || errors.Is(err, rpctypes.ErrUserEmpty) || errors.Is(err, rpctypes.ErrAuthOldRevision)
}

// isFinal reports whether a retry would get the same answer: a matter of permissions, or of the request itself.
func isFinal(err error) bool {
	for _, e := range []error{
		rpctypes.ErrUserEmpty, rpctypes.ErrUserNotFound, rpctypes.ErrAuthFailed, rpctypes.ErrPermissionDenied,
		rpctypes.ErrPermissionNotGranted, rpctypes.ErrAuthNotEnabled, rpctypes.ErrRequestTooLarge, rpctypes.ErrTooManyOps,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	var onWire rpctypes.EtcdError
	code := status.Code(err)
	if errors.As(err, &onWire) {
		code = onWire.Code()
	}
	switch code {
	case codes.PermissionDenied, codes.Unimplemented, codes.InvalidArgument:
		return true
	}
	return false
}
