package etcd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAMemberIsStalledOnlyWhileItAppliesNothingAndAnotherIsAhead(t *testing.T) {
	m := members{progress: map[string]progress{}}
	now := time.Now()
	// stalled probes the second member for a while, which applies step revisions between two probes.
	stalled := func(ahead, revision, step int64) (last bool) {
		for i := range int64(10) {
			now = now.Add(time.Second)
			require.False(t, m.stalled("a", ahead, now, 3*time.Second))
			last = m.stalled("b", revision+i*step, now, 3*time.Second)
		}
		return last
	}
	require.False(t, stalled(5, 5, 0), "idle")
	require.False(t, stalled(100, 5, 1), "catching up")
	require.True(t, stalled(100, 20, 0))
	require.False(t, stalled(0, 20, 0), "the member that was ahead is gone")
	require.False(t, stalled(100, 100, 0))
}
