package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnAlarmRingsAtItsLastDeadlineOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a alarm
		defer a.close()
		for _, c := range []struct{ first, last time.Duration }{{time.Second, time.Minute}, {time.Minute, time.Second}, {time.Hour, 0}} {
			began := time.Now()
			a.start(began.Add(c.first))
			<-a.start(began.Add(c.last))
			require.Equal(t, c.last, time.Since(began))
		}

		rung := a.start(time.Now().Add(time.Second))
		a.stop()
		<-time.After(time.Minute)
		require.Empty(t, rung, "after stop")

		a.start(time.Now())
		synctest.Wait()
		require.Empty(t, a.start(time.Now().Add(time.Second)), "the ring of an earlier wait")
	})
}
