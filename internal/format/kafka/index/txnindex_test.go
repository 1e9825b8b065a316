package index

import (
	"io/fs"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs"
)

const txnIndexPath = logtest.Dir + "/00000000000000000040.txnindex"

func newTestTxnIndex(fsys vfs.FS) *Txn {
	return NewTxn(filecache.New(fsys, 4).Open(txnIndexPath, vfs.ReadWrite), 40)
}

func reopenTxnIndex(fsys vfs.FS) *Txn {
	return OpenTxn(filecache.New(fsys, 4).Open(txnIndexPath, vfs.ReadWrite), 40)
}

func requireTxns(t require.TestingT, x *Txn, want ...AbortedTxn) {
	require.NoError(t, x.Verify())
	got, err := x.All()
	require.NoError(t, err)
	require.True(t, slices.Equal(want, got), "want %v, got %v", want, got)
}

func TestATxnIndexEntryHasKafkasBytes(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestTxnIndex(fsys)
	require.NoError(t, x.Append(AbortedTxn{ProducerID: 1000, FirstOffset: 44, LastOffset: 45, LastStableOffset: 46}))
	require.Equal(t, logtest.FormatBytes(t, "txnindex"), logtest.StoredFile(t, fsys, txnIndexPath))
	requireTxns(t, reopenTxnIndex(fsys), AbortedTxn{ProducerID: 1000, FirstOffset: 44, LastOffset: 45, LastStableOffset: 46})
}

func TestASegmentWithoutAbortsHasNoTxnIndexFile(t *testing.T) {
	fsys := logtest.NewFS(t)
	for _, x := range []*Txn{newTestTxnIndex(fsys), reopenTxnIndex(fsys)} {
		exists, err := x.Exists()
		require.NoError(t, err)
		require.False(t, exists)
		requireTxns(t, x)
		collected, done, err := x.Collect(nil, 0, 100)
		require.NoError(t, err)
		require.False(t, done)
		require.Empty(t, collected)
		require.NoError(t, x.TruncateTo(0))
		require.NoError(t, x.Reset())
		require.NoError(t, x.Sync())
		require.NoError(t, x.Seal())
		require.NoError(t, x.File.Remove())
	}
	_, err := fsys.Stat(txnIndexPath)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestMarkersRise(t *testing.T) {
	x := newTestTxnIndex(logtest.NewFS(t))
	first := AbortedTxn{ProducerID: 1, FirstOffset: 40, LastOffset: 50, LastStableOffset: 51}
	require.NoError(t, x.Append(first))
	require.ErrorIs(t, x.Append(AbortedTxn{ProducerID: 2, FirstOffset: 41, LastOffset: 50, LastStableOffset: 51}), logerr.ErrInvalidArgument)
	require.ErrorIs(t, x.Append(AbortedTxn{ProducerID: 2, FirstOffset: 41, LastOffset: 49, LastStableOffset: 51}), logerr.ErrInvalidArgument)
	requireTxns(t, x, first)
}

// fourAborts are aborted transactions in one segment: 1 and 2 overlap, 3 is long, 4 lies alone.
func fourAborts() []AbortedTxn {
	return []AbortedTxn{
		{ProducerID: 1, FirstOffset: 40, LastOffset: 50, LastStableOffset: 45},
		{ProducerID: 2, FirstOffset: 45, LastOffset: 60, LastStableOffset: 48},
		{ProducerID: 3, FirstOffset: 48, LastOffset: 80, LastStableOffset: 81},
		{ProducerID: 4, FirstOffset: 90, LastOffset: 99, LastStableOffset: 100},
	}
}

func TestCollectFindsTheTransactionsThatOverlap(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestTxnIndex(fsys)
	for _, a := range fourAborts() {
		require.NoError(t, x.Append(a))
	}
	for _, test := range []struct {
		start, end int64
		want       []int64 // producers
		done       bool
	}{
		{40, 41, []int64{1}, true},
		{0, 40, nil, true}, // the last stable offset 45 says that nothing later begins below 40
		{40, 45, []int64{1}, true},
		{40, 46, []int64{1, 2}, true},
		{50, 55, []int64{1, 2, 3}, true},
		{51, 55, []int64{2, 3}, true},
		{61, 62, []int64{3}, true},
		{81, 90, nil, true},
		{81, 82, nil, true},
		{80, 91, []int64{3, 4}, true},
		{99, 200, []int64{4}, false},
		{100, 200, nil, false},
		{40, 1000, []int64{1, 2, 3, 4}, false},
	} {
		collected, done, err := x.Collect(nil, test.start, test.end)
		require.NoError(t, err)
		var producers []int64
		for _, a := range collected {
			producers = append(producers, a.ProducerID)
		}
		require.Equal(t, test.want, producers, "[%d, %d)", test.start, test.end)
		require.Equal(t, test.done, done, "[%d, %d)", test.start, test.end)
	}
	dst := []AbortedTxn{{ProducerID: 9}}
	collected, _, err := x.Collect(dst, 40, 41)
	require.NoError(t, err)
	require.Equal(t, []int64{9, 1}, []int64{collected[0].ProducerID, collected[1].ProducerID})
}

func TestTruncateDropsTheTransactionsWhoseMarkerGoes(t *testing.T) {
	aborts := fourAborts()
	for offset, want := range map[int64]int{0: 0, 50: 0, 51: 1, 60: 1, 61: 2, 80: 2, 81: 3, 99: 3, 100: 4} {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, txnIndexPath, encodeTxns(aborts...))
		x := reopenTxnIndex(fsys)
		require.NoError(t, x.TruncateTo(offset))
		requireTxns(t, x, aborts[:want]...)
		require.Len(t, logtest.StoredFile(t, fsys, txnIndexPath), want*TxnEntrySize)
		next := AbortedTxn{ProducerID: 5, FirstOffset: 100, LastOffset: 101, LastStableOffset: 102}
		require.NoError(t, x.Append(next))
		requireTxns(t, reopenTxnIndex(fsys), append(aborts[:want:want], next)...)
	}
}

func TestF10_AFailedAppendToTheTxnIndexLeavesNothingBehind(t *testing.T) {
	for _, op := range []string{"open", "write"} {
		fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
		x := newTestTxnIndex(fsys)
		aborts := fourAborts()
		if op == "write" {
			require.NoError(t, x.Append(aborts[0]))
		} else {
			aborts = aborts[1:]
		}
		before, err := x.All()
		require.NoError(t, err)
		fsys.FailOnce(op)
		require.ErrorIs(t, x.Append(aborts[1]), logtest.ErrInjected, op)
		requireTxns(t, x, before...)

		require.NoError(t, x.Seal(), "cuts off what the short write left")
		requireTxns(t, reopenTxnIndex(fsys), before...)
		require.NoError(t, x.Append(aborts[1]))
		requireTxns(t, reopenTxnIndex(fsys), append(before, aborts[1])...)
	}
}

func TestF10_RewindTakesBackAnAbort(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestTxnIndex(fsys)
	aborts := fourAborts()
	require.NoError(t, x.Append(aborts[0]))
	mark, err := x.Mark()
	require.NoError(t, err)
	require.NoError(t, x.Append(aborts[1]))
	require.NoError(t, x.Rewind(mark))
	requireTxns(t, x, aborts[0])
	requireTxns(t, reopenTxnIndex(fsys), aborts[0])
	require.NoError(t, x.Append(aborts[1]))
	requireTxns(t, x, aborts[:2]...)
}

func TestSyncedAbortsSurviveAPowerCut(t *testing.T) {
	fsys := logtest.NewFS(t)
	require.NoError(t, fsys.SyncDir("."))
	x := newTestTxnIndex(fsys)
	require.NoError(t, x.Append(fourAborts()[0]))
	require.NoError(t, x.Sync())
	require.NoError(t, fsys.SyncDir(logtest.Dir))
	requireTxns(t, reopenTxnIndex(fsys.CrashClean()), fourAborts()[0])
}

func TestADamagedTxnIndexIsReportedAndCanBeReset(t *testing.T) {
	good := fourAborts()[0]
	versioned := func(high, low byte) []byte {
		data := encodeTxns(good)
		data[0], data[1] = high, low
		return data
	}
	for name, data := range map[string][]byte{
		"half an entry":                   append(encodeTxns(good), 0, 0),
		"version 256":                     versioned(1, 0),
		"version 1":                       versioned(0, 1),
		"version -1":                      versioned(0xff, 0xff),
		"a marker below the segment":      encodeTxns(AbortedTxn{1, 30, 39, 40}),
		"markers that do not rise":        encodeTxns(good, good),
		"a first offset after the marker": encodeTxns(AbortedTxn{1, 51, 50, 51}),
		"no producer":                     encodeTxns(AbortedTxn{-1, 41, 50, 51}),
	} {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, txnIndexPath, data)
		x := reopenTxnIndex(fsys)
		err := x.Verify()
		require.True(t, logerr.Damaged(err), "%s: %v", name, err)
		require.NoError(t, x.Reset(), name)
		requireTxns(t, x)
		require.NoError(t, x.Append(good), name)
		requireTxns(t, reopenTxnIndex(fsys), good)
	}
}

func TestARenamedTxnIndexIsReadUnderItsNewName(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestTxnIndex(fsys)
	require.NoError(t, x.Append(fourAborts()[0]))
	require.NoError(t, x.File.Rename(txnIndexPath+logfile.DeletedSuffix))
	require.Equal(t, txnIndexPath+logfile.DeletedSuffix, x.File.Path())
	requireTxns(t, x, fourAborts()[0])
	require.NoError(t, x.File.Remove())
	_, _, err := x.Collect(nil, 0, 100)
	require.ErrorIs(t, err, logerr.ErrClosed)
}

func TestReadersCollectWhileTheWriterAppendsAndTruncates(t *testing.T) {
	x := newTestTxnIndex(logtest.NewFS(t))
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				collected, _, err := x.Collect(nil, 100, 5000)
				if err != nil {
					t.Error(err)
					return
				}
				for _, a := range collected {
					if a.LastOffset != a.FirstOffset+1 {
						t.Errorf("a transaction that nobody wrote: %+v", a)
						return
					}
				}
			}
		})
	}
	for round := range int64(20) {
		for i := range int64(100) {
			offset := 40 + (round*50+i)*2
			require.NoError(t, x.Append(AbortedTxn{1, offset, offset + 1, offset + 2}))
		}
		require.NoError(t, x.TruncateTo(40+(round+1)*100))
	}
	close(done)
	readers.Wait()
}

func TestTheTxnIndexAgreesWithALinearScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fsys := logtest.NewFS(t)
		x := newTestTxnIndex(fsys)
		var naive []AbortedTxn
		next := int64(40)
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				step := rapid.Int64Range(1, 4).Draw(t, "step")
				length := rapid.Int64Range(0, 30).Draw(t, "length")
				stable := rapid.Int64Range(0, length+1).Draw(t, "last stable")
				for range rapid.SampledFrom([]int{1, 5, 500}).Draw(t, "aborts") {
					next += step
					a := AbortedTxn{1, next - length, next, next - length + stable}
					require.NoError(t, x.Append(a))
					naive = append(naive, a)
				}
			},
			"truncate": func(t *rapid.T) {
				offset := rapid.Int64Range(max(0, next-50), next+1).Draw(t, "offset")
				require.NoError(t, x.TruncateTo(offset))
				naive = slices.DeleteFunc(naive, func(a AbortedTxn) bool { return a.LastOffset >= offset })
			},
			"reopen": func(t *rapid.T) { x = reopenTxnIndex(fsys) },
			"": func(t *rapid.T) {
				start := rapid.Int64Range(0, next+2).Draw(t, "start")
				end := start + rapid.Int64Range(0, 40).Draw(t, "length")
				var want []AbortedTxn
				wantDone := false
				for _, a := range naive {
					if a.LastOffset >= start && a.FirstOffset < end && !wantDone {
						want = append(want, a)
					}
					wantDone = wantDone || a.LastStableOffset >= end && a.LastOffset >= start
				}
				got, done, err := x.Collect(nil, start, end)
				require.NoError(t, err)
				require.True(t, slices.Equal(want, got), "[%d, %d): want %v, got %v", start, end, want, got)
				require.Equal(t, wantDone, done, "[%d, %d)", start, end)
			},
		})
	})
}

func FuzzTxnIndexLoad(f *testing.F) {
	f.Add(encodeTxns(fourAborts()...))
	f.Add(encodeTxns(AbortedTxn{1, 51, 50, 51}))
	f.Add([]byte{0, 0, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, txnIndexPath, data)
		x := reopenTxnIndex(fsys)
		if err := x.Verify(); err != nil {
			require.True(t, logerr.Damaged(err), "%v", err)
			return
		}
		all, err := x.All()
		require.NoError(t, err)
		require.Equal(t, data, encodeTxns(all...)[:len(data)])
		collected, _, err := x.Collect(nil, 0, 1<<62)
		require.NoError(t, err)
		require.LessOrEqual(t, len(collected), len(all))
	})
}

// afterTruncate is a file system that calls a function right after each truncation.
type afterTruncate struct {
	vfs.FS
	call func()
}

type afterTruncateFile struct {
	vfs.File
	call func()
}

func (a afterTruncate) Open(name string, mode vfs.Mode) (vfs.File, error) {
	file, err := a.FS.Open(name, mode)
	return afterTruncateFile{file, a.call}, err
}

func (f afterTruncateFile) Truncate(size int64) error {
	defer f.call()
	return f.File.Truncate(size)
}

func TestAReaderSeesNoCorruptionInTheMiddleOfATruncation(t *testing.T) {
	var x *Txn
	var seen []AbortedTxn
	x = newTestTxnIndex(afterTruncate{logtest.NewFS(t), func() {
		var err error
		seen, _, err = x.Collect(nil, 0, 1000)
		require.NoError(t, err)
	}})
	aborts := fourAborts()
	for _, a := range aborts {
		require.NoError(t, x.Append(a))
	}
	require.NoError(t, x.TruncateTo(aborts[1].LastOffset))
	require.Equal(t, aborts[:1], seen)
}

// encodeTxns returns the content of a transaction index with the given entries.
func encodeTxns(all ...AbortedTxn) []byte {
	data := make([]byte, len(all)*TxnEntrySize)
	for i, t := range all {
		PutAbortedTxn(data[i*TxnEntrySize:], t)
	}
	return data
}

// All returns every aborted transaction of the segment.
func (x *Txn) All() ([]AbortedTxn, error) {
	var all []AbortedTxn
	return all, x.Each(func(_ int, t AbortedTxn) error {
		all = append(all, t)
		return nil
	})
}
