package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
