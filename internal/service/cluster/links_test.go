package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

func TestALinkThatKeepsBreakingMustWorkEverLonger(t *testing.T) {
	s := linkState{timeout: 3 * time.Second}
	now := time.Unix(1, 0)
	secondsToRepair := func() (seconds int) {
		require.False(t, s.failed(now, now.Add(time.Second)))
		now = now.Add(s.timeout)
		require.True(t, s.failed(now, now))
		s.markBroken()
		for s.answered(now); s.isBroken; s.answered(now) {
			now = now.Add(time.Second)
			seconds++
		}
		return seconds
	}
	for _, want := range []int{3, 6, 12, 24, 48, 96, 192, 192} {
		require.Equal(t, want, secondsToRepair())
	}
	now = now.Add(forgetBreaksAfter)
	s.answered(now)
	require.Equal(t, 3, secondsToRepair())
}

func TestAProbeThatFailsAsItsTargetReturnsBreaksNoLink(t *testing.T) {
	s := linkState{timeout: 3 * time.Second}
	now := time.Unix(60, 0)
	require.True(t, s.failed(time.Unix(1, 0), now))
	s.lackedLease = true
	s.markBroken()
	require.False(t, s.isBroken)
	require.False(t, s.failed(now, now.Add(time.Second)))
	require.True(t, s.failed(now, now.Add(s.timeout)))
	s.markBroken()
	require.True(t, s.isBroken)
}

func TestASlowLinkGetsTimeForALostPacketAndAFastOneDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := linkState{timeout: 3 * time.Second}
		exchange := func(d time.Duration) error {
			return s.timed(t.Context(), func(ctx context.Context) error { return backoff.Sleep(ctx, d) })
		}
		const roundTrip = 1200 * time.Millisecond
		require.NoError(t, exchange(2*roundTrip), "a handshake")
		for range 100 {
			require.NoError(t, exchange(roundTrip))
		}
		require.NoError(t, exchange(4*roundTrip), "a retransmission")
		require.Error(t, exchange(16*time.Second))
		for range 100 {
			require.NoError(t, exchange(time.Millisecond))
		}
		require.Error(t, exchange(3100*time.Millisecond))
	})
}
