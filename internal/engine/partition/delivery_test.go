package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

func TestAWaitingReaderIsWokenExactlyWhenARecordIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(t)
		d.settings = map[string]string{"delivery.mode": "scheduled", "delivery.schedule.monotonic": "true"}
		l, due := d.open(0), time.Now().Add(3456*time.Millisecond)
		require.NoError(t, appendStamped(t, l, due, "soon"))
		require.NoError(t, appendStamped(t, l, due.Add(48*time.Hour), "later"))
		for _, at := range []time.Time{due, due.Add(8 * 24 * time.Hour)} {
			var invalid *batch.ValidationError
			require.ErrorAs(t, appendStamped(t, l, at, "refused"), &invalid)
			require.Equal(t, batch.InvalidTimestamp, invalid.Kind)
		}
		d.cutPower(1)
		l = d.open(0)
		w := NewWaker()
		l.Watch(w)
		for len(values(t, l, ReadCommitted)) == 0 {
			<-w.C()
		}
		require.Equal(t, 250*time.Millisecond, time.Since(due)) // on the fake clock
		require.Equal(t, []string{"0:soon"}, values(t, l, ReadUncommitted))

		end, err := l.ListOffset(context.Background(), Latest, ReadUncommitted)
		require.NoError(t, err)
		start, err := l.DeleteRecords(-1)
		require.NoError(t, err)
		require.Equal(t, []int64{1, 1}, []int64{end.Offset, start})
		l.SetConfig(newSettingsOf(t, nil))
		require.Equal(t, []string{"1:later"}, values(t, l, ReadUncommitted))
		require.NoError(t, d.stop())
	})
}
