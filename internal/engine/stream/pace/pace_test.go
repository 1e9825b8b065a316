package pace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAThrottleSharesItsRateAndSavesASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle(1000)
		took := func(n int64) time.Duration {
			began := time.Now()
			require.NoError(t, th.Wait(t.Context(), n))
			return time.Since(began)
		}
		require.Zero(t, took(500), "a second was saved")
		require.Equal(t, 500*time.Millisecond, took(1000))
		<-time.After(time.Minute)
		require.Equal(t, 9*time.Second, took(10_000))
	})
	require.NoError(t, NewThrottle(0).Wait(t.Context(), 1<<40))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, NewThrottle(1).Wait(ctx, 10), context.Canceled)
}
