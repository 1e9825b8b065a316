package kafkalog

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestAnAppendWithEmptyOptionsContinuesTheLatestEpoch(t *testing.T) {
	appends := map[string]func(*testing.T, *Log, batch.Batch) error{
		"owned": func(_ *testing.T, l *Log, b batch.Batch) error {
			_, err := l.Append(b, AppendOptions{})
			return err
		},
		"verbatim": func(_ *testing.T, l *Log, b batch.Batch) error {
			_, err := l.AppendVerbatim(b, AppendOptions{})
			return err
		},
		"direct group": func(t *testing.T, l *Log, b batch.Batch) error {
			_, ok, err := l.TryAppendVerbatimGroup([]batch.Batch{b}, AppendOptions{})
			require.True(t, ok)
			return err
		},
	}
	for name, add := range appends {
		t.Run(name, func(t *testing.T) {
			c := DefaultConfig()
			c.DirectIO = true
			l := newBenchOn(t, alignedFS{memfs.New()}).open(Options{Config: c})
			for _, epoch := range []int32{0, 3, 5} {
				_, err := l.Append(data{}.build(t), AppendOptions{LeaderEpoch: epoch})
				require.NoError(t, err)
			}
			require.NoError(t, add(t, l, data{}.build(t)))

			require.Equal(t, []EpochEntry{{0, 0}, {3, 1}, {5, 2}}, l.Epochs())
			read, err := l.Read(3, 1)
			require.NoError(t, err)
			require.EqualValues(t, 5, read.Batches[0].LeaderEpoch())
		})
	}
}

func producerIDs(l *Log) (ids []int64) {
	for _, p := range l.ActiveProducers() {
		ids = append(ids, p.ProducerID)
	}
	return ids
}

func TestAReopenHasTheProducersOfTheSnapshot(t *testing.T) {
	for name, isContinued := range map[string]bool{"at the log end": false, "before later records": true} {
		t.Run(name, func(t *testing.T) {
			const deleted, expired, active, later = 1, 2, 3, 4
			fsys := memfs.New()
			b := newBenchOn(t, fsys)
			l := b.open(Options{})
			mustAppend(t, l, data{producer: deleted, ts: epochMs + 60_000})
			mustRoll(t, l)
			_, err := l.TrimTo(1)
			require.NoError(t, err)
			mustAppend(t, l, data{producer: expired})
			first := mustAppend(t, l, data{producer: active, ts: epochMs + 60_000})
			mustAppend(t, l, data{producer: active, sequence: 1, ts: epochMs + 60_000})
			l.RemoveExpiredProducers(b.advance(time.Minute), time.Minute)
			require.NoError(t, l.TakeProducerSnapshot())
			want := []int64{deleted, active}
			if isContinued {
				mustAppend(t, l, data{producer: later})
				want = append(want, later)
			}
			require.NoError(t, l.Sync())

			for range 2 { // the first recovery must keep the snapshot
				fsys = fsys.Crash(memfs.CrashOptions{})
				l = newBenchOn(t, fsys).open(Options{})
				require.Equal(t, want, producerIDs(l))
				require.Equal(t, first, mustAppend(t, l, data{producer: active}), "the retry of an earlier batch")
			}
		})
	}
}

func TestASnapshotNeverMeetsRecordsThatWereTruncatedBeforeIt(t *testing.T) {
	for name, takeSnapshot := range map[string]func(*Log) error{
		"asked for":       (*Log).TakeProducerSnapshot,
		"by a truncation": func(l *Log) error { return l.TruncateTo(1) },
	} {
		t.Run(name, func(t *testing.T) {
			fsys := memfs.New()
			l := newBenchOn(t, fsys).open(Options{})
			mustAppend(t, l, data{producer: 1})
			mustAppend(t, l, data{producer: 1, sequence: 1})
			require.NoError(t, l.Sync())
			require.NoError(t, l.TruncateTo(0))
			mustAppend(t, l, data{producer: 2})
			mustAppend(t, l, data{producer: 2, sequence: 1})
			require.NoError(t, takeSnapshot(l))

			l = newBenchOn(t, fsys.Crash(memfs.CrashOptions{})).open(Options{})
			stored := batch.Batch(allBytes(t, l)).ProducerID()
			require.Equal(t, []int64{stored}, producerIDs(l))
		})
	}
}

func TestASnapshotAboveLostRecordsIsDeleted(t *testing.T) {
	fsys := memfs.New()
	l := newBenchOn(t, fsys).open(Options{})
	mustAppend(t, l, data{producer: 1})
	require.NoError(t, l.Sync())
	mustAppend(t, l, data{producer: 2})
	require.NoError(t, l.TakeProducerSnapshot())

	fsys = fsys.Crash(memfs.CrashOptions{})
	l = newBenchOn(t, fsys).open(Options{})
	require.Equal(t, []int64{1}, producerIDs(l))
	mustAppend(t, l, data{producer: 3})
	require.NoError(t, l.Sync())

	l = newBenchOn(t, fsys.Crash(memfs.CrashOptions{})).open(Options{})
	require.Equal(t, []int64{1, 3}, producerIDs(l))
}

func TestATruncationInsideABatchEndsAtTheOffsetUntilAReopen(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{})
	fill(t, l, 2)
	require.NoError(t, l.TruncateTo(3))
	require.EqualValues(t, 3, l.LogEnd())
	require.EqualValues(t, 2, b.reopen(l, Options{}).LogEnd())
}

func TestCompactionRefusesOptionsThatWereLeftEmpty(t *testing.T) {
	b := newBench(t)
	l := b.open(Options{Config: compacted()})
	put(t, l, "a=1", "a=2")
	_, err := l.Compact(t.Context(), CompactionOptions{})
	require.NoError(t, err, "no options would compact the active segment")

	mustRoll(t, l)
	_, err = l.Compact(t.Context(), CompactionOptions{})
	require.ErrorIs(t, err, ErrInvalidArgument)
	done, err := l.Compact(t.Context(), CompactionOptions{Now: b.now()})
	require.NoError(t, err)
	require.False(t, done.Installed)

	done, err = l.Compact(t.Context(), CompactionOptions{LastStable: l.LastStable(l.LogEnd())})
	require.NoError(t, err)
	require.True(t, done.Installed)
}

func TestAnAppendBeginsAtTheReconciledOffset(t *testing.T) {
	l := newBench(t).open(Options{})
	l.ReconcileNextOffset(10)
	require.EqualValues(t, 10, mustAppend(t, l, data{}))

	l.ReconcileNextOffset(20)
	_, err := l.AppendAt(data{}.build(t), 11)
	require.ErrorIs(t, err, ErrOffsetMismatch)
	l.ClearReconciledNextOffset()
	_, err = l.AppendAt(data{}.build(t), 11)
	require.NoError(t, err)
}
