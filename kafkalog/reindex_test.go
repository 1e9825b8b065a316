package kafkalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// logToReindex writes a log of several segments and closes it. The channel gets the outcome of each rebuild.
func logToReindex(t *testing.T) (*bench, <-chan IndexRebuiltEvent) {
	b, rebuilt := newBench(t), make(chan IndexRebuiltEvent, 8)
	b.env.events.IndexRebuilt = func(e IndexRebuiltEvent) { rebuilt <- e }
	l := b.open(Options{Config: smallSegments()})
	fill(t, l, 10)
	require.NoError(t, l.Sync())
	require.NoError(t, l.Close())
	return b, rebuilt
}

func TestADamagedIndexOfASealedSegmentIsRebuiltInTheBackground(t *testing.T) {
	for _, suffix := range []string{logfile.IndexSuffix, logfile.TimeIndexSuffix} {
		b, rebuilt := logToReindex(t)
		name := logfile.Path(testDir, 0, suffix)
		healthy := logtest.StoredFile(t, b.fs, name)
		require.NotEmpty(t, healthy)
		require.NoError(t, logfile.WriteSynced(b.fs, name, append(healthy, 1, 2, 3)))

		l := b.open(Options{Config: smallSegments(), Clean: true})
		held, err := l.PlanRead(0, 2, 1)
		require.NoError(t, err)
		found, _, err := l.OffsetForTimestamp(epochMs + 20)
		require.NoError(t, err)
		require.EqualValues(t, 4, found.Offset)
		require.Equal(t, IndexRebuiltEvent{Dir: testDir}, <-rebuilt)
		require.Equal(t, healthy, logtest.StoredFile(t, b.fs, name))

		_, err = held.Bytes()
		require.NoError(t, err, "a read that began before the rebuild")
		held.Release()
		require.NoError(t, l.TruncateTo(4))
		fill(t, l, 3)
	}
}

func TestAnIndexThatProvesALostEndIsNotRebuilt(t *testing.T) {
	b, rebuilt := logToReindex(t)
	forgetSynced(t, b.fs)
	name := RecordFile(testDir, 0)
	records := logtest.StoredFile(t, b.fs, name)
	require.NoError(t, logfile.WriteSynced(b.fs, name, records[:len(data{records: 2, size: 40}.build(t))]))
	l := b.open(Options{Config: smallSegments(), Clean: true})
	_, err := l.Read(2, 1)
	require.ErrorIs(t, err, ErrStorage)
	require.ErrorIs(t, (<-rebuilt).Err, ErrStorage)
	_, err = l.Read(2, 1)
	require.ErrorIs(t, err, ErrStorage)
	require.NoError(t, l.Close())
}

func TestAReadDuringATruncationFindsNoDamage(t *testing.T) {
	disk, c := faultfs.New(memfs.New(), nil), DefaultConfig()
	c.IndexIntervalBytes = 1
	b := newBenchOn(t, disk)
	b.env.events.DamagedIndex = func(e DamagedIndexEvent) { b.note(e) }
	l := b.open(Options{Config: c})
	fill(t, l, 2500) // most index entries are then in the files alone
	reads := 0
	// The time index is cut right after the offset index, and the records after both.
	disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.OpTruncate {
			reads++
			_, _, err := l.OffsetForTimestamp(epochMs + 30)
			require.NoError(t, err)
		}
		return faultfs.Fault{}
	})
	require.NoError(t, l.TruncateTo(100))
	disk.SetInjector(nil)
	require.Equal(t, 3, reads)
	require.Empty(t, eventsOf[DamagedIndexEvent](b))
}
