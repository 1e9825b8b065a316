package index

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs"
)

const timeIndexPath = logtest.Dir + "/00000000000000001000.timeindex"

func newTestTimeIndex(t require.TestingT, fsys vfs.FS, maxEntries int) *Time {
	file := filecache.New(fsys, 4).CreateLater(timeIndexPath)
	require.NoError(t, file.CreateFile())
	return NewTime(file, 1000, maxEntries)
}

func reopenTimeIndex(fsys vfs.FS, limits Limits) *Time {
	return OpenTime(filecache.New(fsys, 4).Open(timeIndexPath, vfs.ReadWrite), 1000, logtest.RoomyIndex, limits)
}

func requireTimes(t *testing.T, x *Time, want ...TimeEntry) {
	t.Helper()
	count, err := x.Entries()
	require.NoError(t, err)
	var got []TimeEntry
	for at := int64(math.MaxInt64); ; {
		entry, err := x.Lookup(at)
		require.NoError(t, err)
		if entry.Timestamp < 0 {
			require.Equal(t, TimeEntry{-1, 1000}, entry)
			break
		}
		got = append(got, entry)
		at = entry.Timestamp - 1
	}
	slices.Reverse(got)
	require.Equal(t, want, got)
	require.Len(t, want, count)
	last, err := x.Last()
	require.NoError(t, err)
	if count == 0 {
		require.Equal(t, TimeEntry{-1, 1000}, last)
	} else {
		require.Equal(t, want[count-1], last)
	}
}

func TestATimeIndexEntryHasKafkasBytes(t *testing.T) {
	fsys := logtest.NewFS(t)
	file := filecache.New(fsys, 4).CreateLater(timeIndexPath)
	require.NoError(t, file.CreateFile())
	x := NewTime(file, 0, logtest.RoomyIndex)
	require.NoError(t, x.MaybeAppend(1700000000005, 43, false))
	require.NoError(t, x.Seal())
	require.Equal(t, logtest.FormatBytes(t, "timeindex"), logtest.StoredFile(t, fsys, timeIndexPath))
}

func TestOnlyALargerTimestampGetsATimeIndexEntry(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestTimeIndex(t, fsys, logtest.RoomyIndex)
	require.NoError(t, x.MaybeAppend(-1, 1000, false))
	requireTimes(t, x)
	require.NoError(t, x.MaybeAppend(0, 1003, false))
	require.NoError(t, x.MaybeAppend(5, 1007, false))
	require.NoError(t, x.MaybeAppend(5, 1007, false))
	require.NoError(t, x.MaybeAppend(5, 1009, false))
	require.NoError(t, x.MaybeAppend(6, 1009, false))
	want := []TimeEntry{{0, 1003}, {5, 1007}, {6, 1009}}
	requireTimes(t, x, want...)

	require.ErrorIs(t, x.MaybeAppend(4, 1010, false), logerr.ErrInvalidArgument, "a timestamp that falls")
	require.ErrorIs(t, x.MaybeAppend(7, 1008, false), logerr.ErrInvalidArgument, "an offset that falls")
	require.ErrorIs(t, x.MaybeAppend(7, 1000+math.MaxInt32+1, false), logerr.ErrInvalidArgument)
	requireTimes(t, x, want...)
	require.NoError(t, x.Seal())
	requireTimes(t, x, want...)
	requireTimes(t, reopenTimeIndex(fsys, unlimited()), want...)
}

func TestTimeIndexLookupReturnsTheGreatestTimestampAtOrBelow(t *testing.T) {
	fsys := logtest.NewFS(t)
	logtest.StoreFile(t, fsys, timeIndexPath, logtest.TimeBytes([2]int64{100, 5}, [2]int64{200, 9}))
	x := reopenTimeIndex(fsys, unlimited())
	for timestamp, want := range map[int64]TimeEntry{
		math.MinInt64: {-1, 1000}, 99: {-1, 1000}, 100: {100, 1005}, 199: {100, 1005}, 200: {200, 1009}, math.MaxInt64: {200, 1009},
	} {
		got, err := x.Lookup(timestamp)
		require.NoError(t, err)
		require.Equal(t, want, got, "lookup of %d", timestamp)
	}
}

func TestTheTimeIndexKeepsRoomForTheEntryThatSealsIt(t *testing.T) {
	x := newTestTimeIndex(t, logtest.NewFS(t), 3)
	require.NoError(t, x.MaybeAppend(1, 1001, false))
	require.False(t, x.full())
	require.NoError(t, x.MaybeAppend(2, 1002, false))
	require.True(t, x.full())
	var full *logerr.IndexFullError
	require.ErrorAs(t, x.MaybeAppend(3, 1003, false), &full)
	require.NoError(t, x.MaybeAppend(3, 1003, true))
	requireTimes(t, x, TimeEntry{1, 1001}, TimeEntry{2, 1002}, TimeEntry{3, 1003})
}

func TestTheTimeIndexIsTruncatedByOffset(t *testing.T) {
	entries := []TimeEntry{{100, 1005}, {200, 1009}, {300, 1009}, {400, 1020}}
	for offset, want := range map[int64]int{1000: 0, 1005: 0, 1006: 1, 1009: 1, 1010: 3, 1020: 3, 1021: 4, math.MaxInt64: 4} {
		fsys := logtest.NewFS(t)
		x := newTestTimeIndex(t, fsys, logtest.RoomyIndex)
		for _, e := range entries {
			require.NoError(t, x.MaybeAppend(e.Timestamp, e.Offset, false))
		}
		require.NoError(t, x.Seal())
		x = reopenTimeIndex(fsys, unlimited())
		require.NoError(t, x.TruncateTo(offset))
		requireTimes(t, x, append([]TimeEntry(nil), entries[:want]...)...)
		require.NoError(t, x.MaybeAppend(500, 1030, false))
		require.NoError(t, x.Seal())
		requireTimes(t, reopenTimeIndex(fsys, unlimited()), append(slices.Clone(entries[:want]), TimeEntry{500, 1030})...)
	}
}

func TestF71_ATimeIndexTruncatedToNothingTakesEntriesAgain(t *testing.T) {
	x := newTestTimeIndex(t, logtest.NewFS(t), 3)
	require.NoError(t, x.MaybeAppend(100, 1005, false))
	require.NoError(t, x.MaybeAppend(200, 1006, false))
	require.True(t, x.full())
	require.NoError(t, x.TruncateTo(1000))
	require.False(t, x.full())
	requireTimes(t, x)
	require.NoError(t, x.MaybeAppend(50, 1001, false))
	requireTimes(t, x, TimeEntry{50, 1001})
}

func TestAPreallocatedTimeIndexEndsWhereItsZerosBegin(t *testing.T) {
	for name, test := range map[string]struct {
		data []byte
		want []TimeEntry
	}{
		"nothing written":                  {nil, nil},
		"one entry":                        {logtest.TimeBytes([2]int64{100, 5}), []TimeEntry{{100, 1005}}},
		"an entry that is zeros, and more": {logtest.TimeBytes([2]int64{0, 0}, [2]int64{100, 5}), []TimeEntry{{0, 1000}, {100, 1005}}},
	} {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, timeIndexPath, append(test.data, make([]byte, 3000*TimeEntrySize)...))
		requireTimes(t, reopenTimeIndex(fsys, unlimited()), test.want...)
		x := reopenTimeIndex(fsys, unlimited())
		require.NoError(t, x.Activate())
		require.NoError(t, x.MaybeAppend(200, 1010, false))
		require.NoError(t, x.Seal())
		requireTimes(t, reopenTimeIndex(fsys, unlimited()), append(test.want, TimeEntry{200, 1010})...)
		require.Len(t, logtest.StoredFile(t, fsys, timeIndexPath), (len(test.want)+1)*TimeEntrySize, name)
	}
}

func TestATimeIndexOfOneEntryThatIsZerosHasThatEntry(t *testing.T) {
	fsys := logtest.NewFS(t)
	logtest.StoreFile(t, fsys, timeIndexPath, logtest.TimeBytes([2]int64{0, 0}))
	requireTimes(t, reopenTimeIndex(fsys, unlimited()), TimeEntry{0, 1000})
}

func TestF41_ATimeIndexThatCannotBeRightIsRejected(t *testing.T) {
	for name, test := range map[string]struct {
		data     []byte
		position int64
		reason   string
	}{
		"offset at the next segment's base": {logtest.TimeBytes([2]int64{1, 5}, [2]int64{2, 100}), 12, "an offset past the end of the segment"},
		"negative offset":                   {logtest.TimeBytes([2]int64{1, -5}), 0, "an offset below the segment's base"},
		"offset falls":                      {logtest.TimeBytes([2]int64{1, 5}, [2]int64{2, 4}), 12, "an offset that falls"},
		"timestamp falls":                   {logtest.TimeBytes([2]int64{2, 5}, [2]int64{1, 6}), 12, "a timestamp that does not rise"},
		"timestamp repeats":                 {logtest.TimeBytes([2]int64{2, 5}, [2]int64{2, 6}), 12, "a timestamp that does not rise"},
		"negative timestamp":                {logtest.TimeBytes([2]int64{-2, 5}), 0, "a negative timestamp"},
		"an entry after zeros":              {logtest.TimeBytes([2]int64{2, 5}, [2]int64{0, 0}, [2]int64{3, 6}), 24, "an entry after zeros"},
		"half an entry":                     {append(logtest.TimeBytes([2]int64{2, 5}), 1), 12, "length is no multiple of the entry size"},
	} {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, timeIndexPath, test.data)
		x := reopenTimeIndex(fsys, Limits{End: 1100, Size: 10})
		_, err := x.Lookup(1)
		var corrupt *logerr.CorruptionError
		require.ErrorAs(t, err, &corrupt, name)
		require.Equal(t, test.position, corrupt.Position, name)
		require.Equal(t, test.reason, corrupt.Reason, name)
		require.NoError(t, x.Reset())
		require.NoError(t, x.MaybeAppend(7, 1007, false))
		requireTimes(t, x, TimeEntry{7, 1007})
	}
}

func TestF44_TheLastEntryOfASealedTimeIndexIsReadWithoutTheOthers(t *testing.T) {
	fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
	data := logtest.TimeBytes([2]int64{1, 1})
	for i := int64(2); i < 5000; i++ {
		data = append(data, logtest.TimeBytes([2]int64{i, i})...)
	}
	logtest.StoreFile(t, fsys, timeIndexPath, data)
	reads := 0
	fsys.FailWith(func(op, _ string) error {
		if op == "read" {
			reads++
		}
		return nil
	})
	x := reopenTimeIndex(fsys, unlimited())
	for range 3 {
		last, err := x.Last()
		require.NoError(t, err)
		require.Equal(t, TimeEntry{4999, 5999}, last)
	}
	require.Equal(t, 1, reads)
}

func TestReadersSearchTheTimeIndexWhileTheWriterAppends(t *testing.T) {
	x := newTestTimeIndex(t, logtest.NewFS(t), logtest.RoomyIndex)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for r := range 2 {
		readers.Go(func() {
			for i := int64(r); ; i += 31 {
				select {
				case <-done:
					return
				default:
				}
				entry, err := x.Lookup(i % 30000)
				if err != nil || entry.Timestamp > i%30000 || entry.Timestamp >= 0 && entry.Offset != 1000+entry.Timestamp {
					t.Errorf("lookup of %d: %+v, %v", i%30000, entry, err)
					return
				}
			}
		})
	}
	for i := int64(0); i < 20000; i += 2 {
		require.NoError(t, x.MaybeAppend(i, 1000+i, false))
		if i%5000 == 4998 {
			require.NoError(t, x.TruncateTo(1000+i-100))
			require.NoError(t, x.Seal())
			require.NoError(t, x.Activate())
		}
	}
	close(done)
	readers.Wait()
}

func TestTheTimeIndexAgreesWithALinearScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fsys := logtest.NewFS(t)
		x := newTestTimeIndex(t, fsys, logtest.RoomyIndex)
		var naive []TimeEntry
		last := func() TimeEntry {
			if len(naive) == 0 {
				return TimeEntry{-1, 1000}
			}
			return naive[len(naive)-1]
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				require.NoError(t, x.Activate())
				timestampStep := rapid.Int64Range(0, 3).Draw(t, "timestamp step")
				offsetStep := rapid.Int64Range(0, 2).Draw(t, "offset step")
				for range rapid.SampledFrom([]int{1, 3, 300, spillEntries}).Draw(t, "entries") {
					next := last()
					next.Timestamp += timestampStep
					next.Offset += offsetStep
					require.NoError(t, x.MaybeAppend(next.Timestamp, next.Offset, false))
					if next.Timestamp > last().Timestamp {
						naive = append(naive, next)
					}
				}
			},
			"truncate": func(t *rapid.T) {
				offset := rapid.Int64Range(999, last().Offset+1).Draw(t, "offset")
				require.NoError(t, x.TruncateTo(offset))
				naive = slices.DeleteFunc(naive, func(e TimeEntry) bool { return e.Offset >= offset })
			},
			"write": func(t *rapid.T) { require.NoError(t, x.Write()) },
			"reopen": func(t *rapid.T) {
				require.NoError(t, x.Seal())
				x = reopenTimeIndex(fsys, Limits{End: last().Offset + 1, Size: math.MaxInt64})
			},
			"": func(t *rapid.T) {
				count, err := x.Entries()
				require.NoError(t, err)
				require.Equal(t, len(naive), count)
				timestamp := rapid.Int64Range(-2, last().Timestamp+2).Draw(t, "lookup")
				want := TimeEntry{-1, 1000}
				for _, e := range naive {
					if e.Timestamp <= timestamp {
						want = e
					}
				}
				got, err := x.Lookup(timestamp)
				require.NoError(t, err)
				require.Equal(t, want, got, "lookup of %d", timestamp)
			},
		})
	})
}

func FuzzTimeIndexLoad(f *testing.F) {
	f.Add(logtest.TimeBytes([2]int64{1700000000005, 43}), int64(1<<20))
	f.Add(logtest.TimeBytes([2]int64{0, 0}, [2]int64{0, 0}), int64(1<<20))
	f.Add(logtest.TimeBytes([2]int64{5, 3}, [2]int64{6, 3}, [2]int64{0, 0}), int64(1<<20))
	f.Add([]byte{0}, int64(0))
	f.Fuzz(func(t *testing.T, data []byte, end int64) {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, timeIndexPath, data)
		x := reopenTimeIndex(fsys, Limits{End: end, Size: 0})
		if err := x.Activate(); err != nil {
			require.True(t, logerr.Damaged(err), "%v", err)
			return
		}
		count, err := x.Entries()
		require.NoError(t, err)
		require.NoError(t, x.Seal())
		require.Equal(t, data[:count*TimeEntrySize], logtest.StoredFile(t, fsys, timeIndexPath))
		previous := TimeEntry{-1, 1000}
		for i := range count {
			e := TimeEntry{
				Timestamp: int64(binary.BigEndian.Uint64(data[i*TimeEntrySize:])),
				Offset:    1000 + int64(int32(binary.BigEndian.Uint32(data[i*TimeEntrySize+8:]))),
			}
			require.Greater(t, e.Timestamp, previous.Timestamp)
			require.GreaterOrEqual(t, e.Offset, previous.Offset)
			require.Less(t, e.Offset, end)
			got, err := x.Lookup(e.Timestamp)
			require.NoError(t, err)
			require.Equal(t, e, got)
			previous = e
		}
	})
}
