package partition

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

func TestTheJournalDoesNotOverwriteACompactedSegment(t *testing.T) {
	for seed := range uint64(5) {
		d := journaledDisk(t, 1<<20)
		l := d.open(0)
		write := func(value string) {
			require.NoError(t, appendStamped(t, l, time.Now(), value))
		}
		for i := range 10 {
			write(fmt.Sprint("v", i))
		}
		l.SetConfig(newSettingsOf(t, map[string]string{"cleanup.policy": "compact"}))
		_, err := l.disk.files().Roll()
		require.NoError(t, err)
		done, err := l.Compact(t.Context(), kafkalog.CompactionOptions{})
		require.NoError(t, err)
		require.True(t, done.Installed)
		rounds := d.flusher.Stats().JournalRounds
		write("after")
		require.Greater(t, d.flusher.Stats().JournalRounds, rounds, "compacted topics share the journal")
		d.cutPower(seed) // and the policy is delete again
		require.Equal(t, []string{"9:v9", "10:after"}, values(t, d.open(0), ReadUncommitted))
		require.NoError(t, d.stop())
	}
}

func appendStamped(t *testing.T, l *Log, at time.Time, value string) error {
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(at.UnixMilli(), []byte("key"), []byte(value))
	built, err := b.Build()
	require.NoError(t, err)
	a, err := l.Append(t.Context(), built, AppendOptions{Acks: -1})
	if err != nil {
		return err
	}
	return a.Wait(t.Context())
}

func TestConsumersGetNoControlBatchWithoutARecord(t *testing.T) {
	d := newDisk(t)
	l := d.open(0)
	require.NoError(t, appendStamped(t, l, time.Now(), "before"))
	marker := batch.EndMarker(batch.EndMarkerOptions{ProducerID: 7, Commit: true})
	_, err := l.disk.files().AppendAt(batch.RetainEmpty(marker.Header()), 2) // behind a gap, as compaction left it
	require.NoError(t, err)
	require.NoError(t, appendStamped(t, l, time.Now(), "after"))

	read, err := l.Read(context.Background(), 0, ReadCommitted, 1<<20, true)
	require.NoError(t, err)
	rest, err := read.Records.AppendTo(nil)
	read.Records.Release()
	require.NoError(t, err)
	var offsets []int64
	for len(rest) > 0 {
		var b batch.Batch
		b, rest, err = batch.Next(rest)
		require.NoError(t, err)
		require.NoError(t, b.VerifyCRC())
		require.False(t, b.Attributes().Control())
		offsets = append(offsets, b.BaseOffset())
	}
	require.Equal(t, []int64{0, 2, 3}, offsets)
	require.NoError(t, d.stop())
}
