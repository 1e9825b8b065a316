package staging

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func TestAFreezeShortensOnlyTheTimeoutsOfRequestsThatItMayHaveHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 30 * time.Second
		w := &freezes{ranAt: time.Now()}
		run := func(d time.Duration) {
			for range d / tickInterval {
				<-time.After(tickInterval)
				w.note()
			}
		}
		lost := func(connected time.Time) time.Duration {
			deadline := w.deadlineOf(backend.Forward{Connected: connected, Arrived: time.Now(), Timeout: timeout})
			return timeout - shortestFreeze - time.Until(deadline)
		}
		old := time.Now()
		run(time.Minute)
		require.Zero(t, lost(old))

		<-time.After(5 * time.Second)
		require.Equal(t, 5*time.Second, lost(old), "before the first tick")
		require.Equal(t, 5*time.Second, lost(time.Now()), "a connection that waited to be accepted")
		run(2 * acceptTime)
		later := time.Now()
		require.Zero(t, lost(later))

		<-time.After(7 * time.Second)
		require.Equal(t, 12*time.Second, lost(old))
		require.Equal(t, 7*time.Second, lost(later))
		run(timeout + time.Second)
		require.Zero(t, lost(old))
	})
}
