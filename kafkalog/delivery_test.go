package kafkalog

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecordsAreDeliveredAtTheirTimestampInOffsetOrder(t *testing.T) {
	b, c := newBench(t), smallSegments()
	c.ScheduledDelivery, c.RetentionBytes = true, 0
	l := b.open(Options{Config: c})
	for _, after := range []int64{-1000, 1000, 2000, -1000, 3000} {
		mustAppend(t, l, data{ts: epochMs + after, size: 200})
	}
	require.Zero(t, l.DeliveryWatermark())
	require.Equal(t, []OffsetRange{{1, 2}, {4, 4}}, l.PendingActivationRanges(0, math.MaxInt64, b.now()))
	require.Empty(t, l.PendingActivationRanges(3, 3, b.now()))
	for _, step := range []struct{ now, watermark, next int64 }{{1249, 1, 1250}, {1250, 2, 2250}, {0, 2, 2250}, {2250, 4, 3250}} {
		got, err := l.AdvanceDeliveryWatermark(time.UnixMilli(epochMs + step.now))
		require.NoError(t, err)
		require.Equal(t, DeliveryAdvance{step.watermark, time.UnixMilli(epochMs + step.next)}, got)
	}
	require.NoError(t, l.Tick(b.now(), l.LogEnd()))
	require.EqualValues(t, 4, l.LogStart(), "retention leaves the undelivered record")
	l.SetConfig(smallSegments())
	require.EqualValues(t, 5, l.DeliveryWatermark())
}

func TestAMonotonicScheduleRefusesEarlierBatchesButNotRetries(t *testing.T) {
	c := DefaultConfig()
	c.ScheduledDelivery, c.MonotonicSchedule = true, true
	l := newBench(t).open(Options{Config: c})
	var items []GroupItem
	for _, d := range []data{{ts: 5, producer: 1}, {ts: 9}, {ts: 9}, {ts: 5, producer: 1}, {ts: 8}} {
		items = append(items, GroupItem{Batch: d.build(t), At: NextOffset})
	}
	l.AppendGroup(items)
	require.True(t, items[3].Result.Duplicate)
	require.ErrorIs(t, items[4].Err, ErrScheduleRunsBackwards)
	_, err := l.AppendAt(items[4].Batch, 3)
	require.NoError(t, err, "a follower takes what its leader took")
}

func TestTurningOnAScheduleRetractsNoRecord(t *testing.T) {
	b, c := newBench(t), smallSegments()
	l := b.open(Options{Config: c})
	mustAppend(t, l, data{ts: epochMs + 5000})
	c.ScheduledDelivery = true
	l.SetConfig(c)
	require.EqualValues(t, 1, l.DeliveryWatermark())
	mustAppend(t, l, data{ts: epochMs + 5000})
	l.SetConfig(c)
	got, err := l.AdvanceDeliveryWatermark(b.now())
	require.NoError(t, err)
	require.EqualValues(t, 1, got.Watermark)
}
