package kafkalog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// offsetsIn returns the offsets of the records in a range.
func offsetsIn(t *testing.T, l *Log, from, to int64) []int64 {
	offsets := []int64{}
	for r, err := range l.ReadRecords(context.Background(), from, to, ReadOptions{}) {
		require.NoError(t, err)
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

func TestAppendedRecordsSurviveAPowerCutAndComeBackExactly(t *testing.T) {
	disk := memfs.New()
	l := newBenchOn(t, disk).open(Options{})
	want := []Record{
		{Key: []byte("a"), Value: []byte{}, Timestamp: 5, Headers: []batch.RecordHeader{{Key: "h", Value: []byte("v")}}},
		{Key: []byte("b")},
	}
	appended, err := l.AppendRecords(t.Context(), AppendOptions{}, want...)
	require.NoError(t, err)
	require.Equal(t, Appended{BaseOffset: 0, LastOffset: 1, AppendTime: -1}, appended)
	_, err = l.AppendRecords(t.Context(), AppendOptions{})
	require.ErrorIs(t, err, ErrInvalidBatch)

	want[1].Offset, want[1].Timestamp, want[1].Headers = 1, epochMs, []batch.RecordHeader{}
	for r, err := range newBenchOn(t, disk.CrashClean()).open(Options{}).ReadRecords(t.Context(), 0, End, ReadOptions{}) {
		require.NoError(t, err)
		require.Equal(t, want[0], r)
		want = want[1:]
	}
	require.Empty(t, want)
}

func TestACompactedLogRefusesARecordWithoutAKey(t *testing.T) {
	l := newBench(t).open(Options{Config: Config{Policy: PolicyCompact}})
	_, err := l.AppendRecords(t.Context(), AppendOptions{}, Record{Key: []byte{}}, Record{Value: []byte("v")})
	require.ErrorIs(t, err, ErrInvalidBatch)
	require.Zero(t, l.LogEnd())
}

func TestAppendsThatWaitShareOneWriteAndOneSync(t *testing.T) {
	for _, syncErr := range []error{nil, syscall.EIO} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New(memfs.New(), nil)
			l := newBenchOn(t, disk).open(Options{})
			firstSync := make(chan struct{})
			syncs, writes := 0, 0
			disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
				switch {
				case op.Name != logPath(0):
				case op.Kind == faultfs.OpSync && syncs == 0:
					syncs++
					<-firstSync
				case op.Kind == faultfs.OpSync:
					syncs++
					return faultfs.Fault{Err: syncErr}
				case op.Kind == faultfs.OpWriteAt || op.Kind == faultfs.OpWriteVectorAt:
					writes++
				}
				return faultfs.Fault{}
			})
			var calls sync.WaitGroup
			start := func(ctx context.Context, offset int64, want error) {
				calls.Go(func() {
					appended, err := l.AppendRecords(ctx, AppendOptions{}, Record{})
					assert.ErrorIs(t, err, want)
					assert.Equal(t, offset, appended.BaseOffset)
				})
				synctest.Wait()
			}
			start(t.Context(), 0, nil)
			impatient, cancel := context.WithCancel(t.Context())
			start(impatient, 0, context.Canceled)
			for offset := range int64(16) {
				start(t.Context(), 1+offset, syncErr)
			}
			cancel()
			synctest.Wait()
			close(firstSync)
			calls.Wait()
			disk.SetInjector(nil)
			require.Equal(t, []int{2, 2}, []int{writes, syncs})
			require.EqualValues(t, 17, l.LogEnd())
		})
	}
}

func TestConcurrentAppendsAreEachReadOnceByAFollowingReader(t *testing.T) {
	l := newBench(t).open(Options{Config: smallSegments()})
	const writers, each = 8, 50
	var calls sync.WaitGroup
	var stored sync.Map
	for w := range writers {
		calls.Go(func() {
			for i := range each {
				value := fmt.Sprint(w, "/", i)
				appended, err := l.AppendRecords(t.Context(), AppendOptions{}, Record{Value: []byte(value)})
				assert.NoError(t, err)
				stored.Store(appended.BaseOffset, value)
			}
		})
	}
	var read []string
	for next := int64(0); next < writers*each; {
		end, err := l.WaitPast(t.Context(), next, time.Hour)
		require.NoError(t, err)
		for r, err := range l.ReadRecords(t.Context(), next, end, ReadOptions{}) {
			require.NoError(t, err)
			read = append(read, string(r.Value))
		}
		next = end
	}
	calls.Wait()
	require.Len(t, read, writers*each)
	for offset, value := range read {
		want, _ := stored.Load(int64(offset))
		require.Equal(t, want, value)
	}
}

func TestReadRecordsYieldsExactlyItsRangeOfDurableCommittedRecords(t *testing.T) {
	l := newBench(t).open(Options{})
	mustAppend(t, l, data{records: 4, codec: batch.Zstd})
	require.Empty(t, offsetsIn(t, l, 0, End), "nothing is durable")
	mustAppend(t, l, data{producer: 7, txn: true})
	endTxn(t, l, 7, false)
	mustAppend(t, l, data{})
	mustAppend(t, l, data{producer: 7, sequence: 1, txn: true})
	mustAppend(t, l, data{})
	require.NoError(t, l.Sync())
	require.Equal(t, []int64{1, 2}, offsetsIn(t, l, 1, 3))
	require.Equal(t, []int64{3, 6}, offsetsIn(t, l, 3, End))
	endTxn(t, l, 7, true)
	require.NoError(t, l.Sync())
	require.Equal(t, []int64{6, 7, 8}, offsetsIn(t, l, 4, End))

	require.NoError(t, l.SetLogStart(2))
	var errs []error
	for _, err := range l.ReadRecords(t.Context(), 1, End, ReadOptions{}) {
		errs = append(errs, err)
	}
	require.Len(t, errs, 1)
	require.ErrorIs(t, errs[0], ErrOffsetOutOfRange)
}

func TestReadRecordsYieldsNoAbortedRecordThatIsCompactedAwayDuringTheLoop(t *testing.T) {
	l := newBench(t).open(Options{Config: ledgerConfig()})
	appendKey := func(key string) {
		_, err := l.AppendRecords(t.Context(), AppendOptions{}, Record{Key: []byte(key), Value: []byte("v")})
		require.NoError(t, err)
	}
	appendKey("before")
	mustAppend(t, l, data{producer: 7, txn: true})
	endTxn(t, l, 7, false)
	mustAppend(t, l, data{producer: 7, sequence: 1}) // or the aborted batch would stay, as the producer's last
	appendKey("after")

	var offsets []int64
	for r, err := range l.ReadRecords(t.Context(), 0, 3, ReadOptions{}) {
		require.NoError(t, err)
		offsets = append(offsets, r.Offset)
		for pass := range 2 { // the first removes the records, and the second their entry in the index
			appendKey(fmt.Sprint(pass))
			_, err = l.Roll()
			require.NoError(t, err)
			_, err = l.Compact(t.Context(), CompactionOptions{LastStable: l.LogEnd()})
			require.NoError(t, err)
		}
		aborted, err := l.AbortedInRange(0, 3)
		require.NoError(t, err)
		require.Empty(t, aborted)
	}
	require.Equal(t, []int64{0}, offsets)
}

func TestReadRecordsAllocatesNothingForEachRecordOrBatch(t *testing.T) {
	l := newBench(t).open(Options{})
	const batches = 4000 // several buffers
	for range batches {
		mustAppend(t, l, data{size: 100})
	}
	require.NoError(t, l.Sync())
	offsets := offsetsIn(t, l, 0, End)
	require.Len(t, slices.Compact(offsets), batches)
	allocations := testing.AllocsPerRun(2, func() {
		for _, err := range l.ReadRecords(t.Context(), 0, End, ReadOptions{}) {
			require.NoError(t, err)
		}
	})
	require.Less(t, allocations, float64(batches/10))
}

func TestWaitPastEndsWithASyncATimeoutItsContextOrClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newBench(t).open(Options{})
		mustAppend(t, l, data{})
		end, err := l.WaitPast(t.Context(), 0, time.Second)
		require.NoError(t, err)
		require.Zero(t, end, "the record is not durable")

		ctx, cancel := context.WithCancel(t.Context())
		for _, c := range []struct {
			offset int64
			ctx    context.Context
			action func()
			want   error
		}{
			{0, t.Context(), func() { require.NoError(t, l.Sync()) }, nil},
			{1, ctx, cancel, context.Canceled},
			{1, t.Context(), func() { require.NoError(t, l.Close()) }, ErrClosed},
		} {
			done := make(chan error, 1)
			go func() {
				end, err := l.WaitPast(c.ctx, c.offset, time.Hour)
				assert.EqualValues(t, 1, end)
				done <- err
			}()
			synctest.Wait()
			require.Empty(t, done)
			c.action()
			synctest.Wait()
			require.Len(t, done, 1)
			require.ErrorIs(t, <-done, c.want)
		}
	})
}

func TestRecordsOfBatchesOfAnySizeAreReadAcrossTheStepsOfALoop(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(3, 30)) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := newBench(t).open(Options{})
		var sizes []int
		for l.Size() < 12*readAheadBytes {
			size := random.IntN(1 << random.IntN(21))
			for range 1 + random.IntN(1+readAheadBytes/(size+500)) {
				mustAppend(t, l, data{size: size})
				sizes = append(sizes, size)
			}
		}
		require.NoError(t, l.Sync())
		from := random.IntN(len(sizes))
		var found []int
		for r, err := range l.ReadRecords(t.Context(), int64(from), End, ReadOptions{}) {
			require.NoError(t, err)
			found = append(found, len(r.Value))
		}
		require.Equal(t, sizes[from:], found, "seed %d", seed)
	}
}
