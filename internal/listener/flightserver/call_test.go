package flightserver

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestACallThatTheServerCancelsMayBeRepeated(t *testing.T) {
	var s service
	interrupted := func() error { return fmt.Errorf("writing: %w", context.Canceled) }
	ctx, leave := context.WithCancel(t.Context())
	require.Equal(t, codes.Unavailable, status.Code(s.call(ctx, "DoAction", interrupted)))
	leave()
	require.Equal(t, codes.Canceled, status.Code(s.call(ctx, "DoAction", interrupted)))
}
