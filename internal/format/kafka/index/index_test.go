package index

import (
	"encoding/binary"
	"fmt"
	"io/fs"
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

const indexPath = logtest.Dir + "/00000000000000001000.index"

// newTestIndex returns an empty active index with base 1000 and its file.
func newTestIndex(t testing.TB, fsys vfs.FS, maxEntries int) *Offset {
	t.Helper()
	file := filecache.New(fsys, 4).CreateLater(indexPath)
	require.NoError(t, file.CreateFile())
	return NewOffset(file, 1000, maxEntries)
}

// reopenIndex returns the sealed index that another process finds in the file.
func reopenIndex(fsys vfs.FS, limits Limits) *Offset {
	return OpenOffset(filecache.New(fsys, 4).Open(indexPath, vfs.ReadWrite), 1000, logtest.RoomyIndex, limits)
}

// fillIndex appends count entries: offset 1010, 1020... at position 100, 200...
func fillIndex(t testing.TB, x *Offset, from, count int) {
	t.Helper()
	for i := from; i < from+count; i++ {
		require.NoError(t, x.Append(1010+int64(i)*10, 100+int64(i)*100))
	}
}

func requireLookup(t testing.TB, x *Offset, offset, wantOffset, wantPosition int64) {
	t.Helper()
	entry, err := x.Lookup(offset)
	require.NoError(t, err)
	require.Equal(t, OffsetEntry{Offset: wantOffset, Position: wantPosition}, entry, "lookup of %d", offset)
}

func TestAnIndexEntryHasKafkasBytes(t *testing.T) {
	fsys := logtest.NewFS(t)
	file := filecache.New(fsys, 4).CreateLater(indexPath)
	require.NoError(t, file.CreateFile())
	x := NewOffset(file, 0, logtest.RoomyIndex)
	require.NoError(t, x.Append(43, 4200))
	require.NoError(t, x.Seal())
	require.Equal(t, logtest.FormatBytes(t, "index"), logtest.StoredFile(t, fsys, indexPath))
}

func TestLookupReturnsTheGreatestEntryAtOrBelow(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	requireLookup(t, x, 1000, 1000, 0)
	requireLookup(t, x, 5000, 1000, 0)
	fillIndex(t, x, 0, 3)
	check := func(x *Offset) {
		requireLookup(t, x, 0, 1000, 0)
		requireLookup(t, x, 1009, 1000, 0)
		requireLookup(t, x, 1010, 1010, 100)
		requireLookup(t, x, 1019, 1010, 100)
		requireLookup(t, x, 1020, 1020, 200)
		requireLookup(t, x, math.MaxInt64, 1030, 300)
	}
	check(x)
	require.NoError(t, x.Seal())
	check(x)
	check(reopenIndex(fsys, unlimited()))
}

func TestUpperBoundReturnsTheFirstEntryAtOrBehindAPosition(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	_, found, err := x.UpperBound(0)
	require.NoError(t, err)
	require.False(t, found)

	fillIndex(t, x, 0, 3)
	check := func(x *Offset) {
		for position, want := range map[int64]int64{0: 100, 100: 100, 101: 200, 300: 300} {
			entry, found, err := x.UpperBound(position)
			require.NoError(t, err)
			require.True(t, found, "position %d", position)
			require.Equal(t, want, entry.Position, "position %d", position)
		}
		_, found, err := x.UpperBound(301)
		require.NoError(t, err)
		require.False(t, found)
	}
	check(x)
	require.NoError(t, x.Seal())
	check(x)
	check(reopenIndex(fsys, unlimited()))
}

func TestF06_ARelativeOffsetUpToTheLargestInt32Fits(t *testing.T) {
	for _, test := range []struct {
		base, offset int64
		fits         bool
	}{
		{0, 0, true}, {0, math.MaxInt32 - 1, true}, {0, math.MaxInt32, true}, {0, math.MaxInt32 + 1, false},
		{0, 1 << 32, false}, {0, 1<<32 + 5, false}, {0, 1 << 40, false}, {0, math.MaxInt64, false},
		{5, 4, false}, {5, 5, true}, {1 << 40, 1<<40 + math.MaxInt32, true}, {1 << 40, 1<<40 + math.MaxInt32 + 1, false},
		{math.MaxInt64, math.MaxInt64, true}, {math.MaxInt64, 0, false}, {1, math.MaxInt64, false},
	} {
		relative, fits := relativeOffset(test.base, test.offset)
		require.Equal(t, test.fits, fits, "%d in a segment at %d", test.offset, test.base)
		if fits {
			require.Equal(t, test.offset-test.base, int64(relative))
		}
	}
}

func TestF06_AnOffsetThatDoesNotFitIsRefusedAndTheLastOneThatDoesIsFound(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	require.NoError(t, x.Append(1000+math.MaxInt32-1, 100))
	require.NoError(t, x.Append(1000+math.MaxInt32, 200))
	for _, offset := range []int64{1000 + math.MaxInt32 + 1, 1000 + 1<<32, 1000 + 1<<32 + 5, 1 << 40, math.MaxInt64, 999, 0} {
		require.ErrorIs(t, x.Append(offset, 300), logerr.ErrInvalidArgument, "offset %d", offset)
	}
	require.NoError(t, x.Seal())
	for _, x := range []*Offset{x, reopenIndex(fsys, unlimited())} {
		requireLookup(t, x, math.MaxInt64, 1000+math.MaxInt32, 200)
		requireLookup(t, x, 1000+math.MaxInt32-1, 1000+math.MaxInt32-1, 100)
	}
}

func TestAnEntryThatDoesNotRiseIsRefused(t *testing.T) {
	x := newTestIndex(t, logtest.NewFS(t), logtest.RoomyIndex)
	require.ErrorIs(t, x.Append(1005, 0), logerr.ErrInvalidArgument, "the first batch needs no entry")
	require.NoError(t, x.Append(1010, 100))
	require.ErrorIs(t, x.Append(1010, 200), logerr.ErrInvalidArgument)
	require.ErrorIs(t, x.Append(1009, 200), logerr.ErrInvalidArgument)
	require.ErrorIs(t, x.Append(1011, 100), logerr.ErrInvalidArgument)
	require.ErrorIs(t, x.Append(1011, math.MaxInt32+1), logerr.ErrInvalidArgument)
	require.Equal(t, 1, x.Mark())
}

func TestAFullIndexTakesNoEntry(t *testing.T) {
	x := newTestIndex(t, logtest.NewFS(t), 2)
	fillIndex(t, x, 0, 1)
	require.False(t, x.full())
	fillIndex(t, x, 1, 1)
	require.True(t, x.full())
	var full *logerr.IndexFullError
	require.ErrorAs(t, x.Append(1030, 300), &full)
	require.Equal(t, &logerr.IndexFullError{Path: indexPath, Entries: 2}, full)
	require.NoError(t, x.TruncateTo(1020))
	require.False(t, x.full())
}

func TestEntriesReachTheFileAtWriteAndItsExactLengthAtSeal(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	fillIndex(t, x, 0, 3)
	require.Empty(t, logtest.StoredFile(t, fsys, indexPath))
	require.NoError(t, x.Write())
	require.Equal(t, logtest.IndexBytes([2]int32{10, 100}, [2]int32{20, 200}, [2]int32{30, 300}), logtest.StoredFile(t, fsys, indexPath))
	fillIndex(t, x, 3, 1)
	require.NoError(t, x.Write())
	require.NoError(t, x.Write())
	require.Len(t, logtest.StoredFile(t, fsys, indexPath), 4*OffsetEntrySize)
	require.NoError(t, x.Seal())
	require.Len(t, logtest.StoredFile(t, fsys, indexPath), 4*OffsetEntrySize)
}

func TestSyncedEntriesSurviveAPowerCut(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	require.NoError(t, fsys.SyncDir("."))
	require.NoError(t, fsys.SyncDir(logtest.Dir))
	fillIndex(t, x, 0, 3)
	require.NoError(t, x.Seal())
	require.NoError(t, x.Sync())
	requireLookup(t, reopenIndex(fsys.CrashClean(), unlimited()), 1025, 1020, 200)
}

// TestAnActiveIndexKeepsFewEntriesInMemory also crosses every border between the entries in memory and those in the
// file.
func TestAnActiveIndexKeepsFewEntriesInMemory(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	const count = 3*spillEntries + 100
	for i := range count {
		fillIndex(t, x, i, 1)
		require.LessOrEqual(t, len(x.view.Load().recent), spillEntries)
		if i%777 == 0 {
			requireLookup(t, x, 1010+int64(i)*10+5, 1010+int64(i)*10, 100+int64(i)*100)
		}
	}
	require.Positive(t, x.view.Load().filed)
	checkFilledIndex(t, x, count)
	require.NoError(t, x.Write())
	require.LessOrEqual(t, len(x.view.Load().recent), 2*warmEntries)
	checkFilledIndex(t, x, count)
	require.NoError(t, x.Seal())
	require.Empty(t, x.view.Load().recent)
	checkFilledIndex(t, x, count)
	checkFilledIndex(t, reopenIndex(fsys, unlimited()), count)
}

// checkFilledIndex looks up every entry of a small index and every seventh of a large one, the offset before and after
// it, and its position.
func checkFilledIndex(t *testing.T, x *Offset, count int) {
	t.Helper()
	entries, err := x.Entries()
	require.NoError(t, err)
	require.Equal(t, count, entries)
	last, found, err := x.Last()
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, OffsetEntry{1000 + int64(count)*10, int64(count) * 100}, last)
	step := int64(1)
	if count > 1000 {
		step = 7
	}
	for i := int64(0); i < int64(count); i += step {
		offset, position := 1010+i*10, 100+i*100
		before := OffsetEntry{offset - 10, position - 100}
		at := OffsetEntry{offset, position}
		for _, test := range []struct {
			lookup int64
			want   OffsetEntry
		}{{offset - 1, before}, {offset, at}, {offset + 9, at}} {
			got, err := x.Lookup(test.lookup)
			if err != nil || got != test.want {
				require.Equal(t, test.want, got, "lookup of %d: %v", test.lookup, err)
			}
		}
		got, found, err := x.UpperBound(position)
		if err != nil || !found || got != at {
			require.Equal(t, at, got, "upper bound of %d: %v", position, err)
		}
	}
}

func TestTruncateDropsTheEntriesAtOrAbove(t *testing.T) {
	for _, state := range []string{"in memory", "written", "sealed", "reopened"} {
		for offset, want := range map[int64]int{
			0: 0, 1000: 0, 1010: 0, 1011: 1, 1020: 1, 1021: 2, 1030: 2, 1031: 3, math.MaxInt64: 3,
		} {
			fsys := logtest.NewFS(t)
			x := newTestIndex(t, fsys, logtest.RoomyIndex)
			fillIndex(t, x, 0, 3)
			switch state {
			case "written":
				require.NoError(t, x.Write())
			case "sealed":
				require.NoError(t, x.Seal())
			case "reopened":
				require.NoError(t, x.Seal())
				x = reopenIndex(fsys, unlimited())
			}
			require.NoError(t, x.TruncateTo(offset))
			entries, err := x.Entries()
			require.NoError(t, err)
			require.Equal(t, want, entries, "%s, to %d", state, offset)
			fillIndex(t, x, want, 2)
			require.NoError(t, x.Seal())
			checkFilledIndex(t, x, want+2)
			require.Len(t, logtest.StoredFile(t, fsys, indexPath), (want+2)*OffsetEntrySize, "%s, to %d", state, offset)
		}
	}
}

func TestF71_AnIndexTruncatedToNothingTakesEntriesAgain(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, 3)
	fillIndex(t, x, 0, 3)
	require.NoError(t, x.Seal())
	require.NoError(t, x.TruncateTo(1000))
	require.False(t, x.full())
	_, found, err := x.Last()
	require.NoError(t, err)
	require.False(t, found)
	fillIndex(t, x, 0, 3)
	require.True(t, x.full())

	require.NoError(t, x.Reset())
	require.False(t, x.full())
	require.Empty(t, logtest.StoredFile(t, fsys, indexPath))
	fillIndex(t, x, 0, 3)
}

func TestRewindTakesBackWhatWasAppended(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	fillIndex(t, x, 0, spillEntries)
	mark := x.Mark()
	fillIndex(t, x, spillEntries, 1)
	require.Positive(t, x.written, "the append wrote the entries before it")
	require.NoError(t, x.Rewind(mark))
	checkFilledIndex(t, x, spillEntries)
	fillIndex(t, x, spillEntries, 5)
	checkFilledIndex(t, x, spillEntries+5)
	require.NoError(t, x.Rewind(3))
	require.NoError(t, x.Seal())
	checkFilledIndex(t, reopenIndex(fsys, unlimited()), 3)
}

func TestAPreallocatedIndexEndsWhereItsZerosBegin(t *testing.T) {
	for count := range 4 {
		fsys := logtest.NewFS(t)
		x := newTestIndex(t, fsys, logtest.RoomyIndex)
		fillIndex(t, x, 0, count)
		require.NoError(t, x.Seal())
		data := append(logtest.StoredFile(t, fsys, indexPath), make([]byte, 4000*OffsetEntrySize)...)
		logtest.StoreFile(t, fsys, indexPath, data)

		sealed := reopenIndex(fsys, unlimited())
		entries, err := sealed.Entries()
		require.NoError(t, err)
		require.Equal(t, count, entries)
		requireLookup(t, sealed, math.MaxInt64, 1000+int64(count)*10, int64(count)*100)

		active := reopenIndex(fsys, unlimited())
		require.NoError(t, active.Activate())
		fillIndex(t, active, count, 2)
		require.NoError(t, active.Write())
		require.Len(t, logtest.StoredFile(t, fsys, indexPath), len(data), "the room that was reserved stays until the seal")
		require.NoError(t, active.Seal())
		checkFilledIndex(t, reopenIndex(fsys, unlimited()), count+2)
		require.Len(t, logtest.StoredFile(t, fsys, indexPath), (count+2)*OffsetEntrySize)
	}
}

func TestF41_AnIndexThatCannotBeRightIsRejected(t *testing.T) {
	limits := Limits{End: 1100, Size: 5000}
	for name, test := range map[string]struct {
		data     []byte
		position int64
		reason   string
	}{
		"last entry past the log end":            {logtest.IndexBytes([2]int32{10, 100}, [2]int32{101, 200}), 8, "an offset past the end of the segment"},
		"last entry at the next segment's base":  {logtest.IndexBytes([2]int32{10, 100}, [2]int32{100, 200}), 8, "an offset past the end of the segment"},
		"position at the end of the file":        {logtest.IndexBytes([2]int32{10, 100}, [2]int32{20, 5000}), 8, "a position past the end of the segment"},
		"position past the end of the file":      {logtest.IndexBytes([2]int32{10, 100}, [2]int32{20, math.MaxInt32}), 8, "a position past the end of the segment"},
		"offsets descend":                        {logtest.IndexBytes([2]int32{20, 100}, [2]int32{10, 200}, [2]int32{30, 300}), 8, "an offset that does not rise"},
		"offset repeats":                         {logtest.IndexBytes([2]int32{20, 100}, [2]int32{20, 200}), 8, "an offset that does not rise"},
		"positions descend":                      {logtest.IndexBytes([2]int32{10, 200}, [2]int32{20, 100}), 8, "a position that does not rise"},
		"position repeats":                       {logtest.IndexBytes([2]int32{10, 200}, [2]int32{20, 200}), 8, "a position that does not rise"},
		"negative offset":                        {logtest.IndexBytes([2]int32{-10, 100}), 0, "an offset below the segment's base"},
		"negative position":                      {logtest.IndexBytes([2]int32{10, -100}), 0, "a position that is not above 0"},
		"first entry at position 0":              {logtest.IndexBytes([2]int32{10, 0}), 0, "a position that is not above 0"},
		"an entry after zeros":                   {logtest.IndexBytes([2]int32{10, 100}, [2]int32{0, 0}, [2]int32{20, 200}), 16, "an entry after zeros"},
		"an entry after nothing but zeros":       {logtest.IndexBytes([2]int32{0, 0}, [2]int32{20, 200}), 8, "an entry after zeros"},
		"half an entry":                          {append(logtest.IndexBytes([2]int32{10, 100}), 0, 0, 0), 8, "length is no multiple of the entry size"},
		"text":                                   {[]byte("this is no index"), 0, "an offset past the end of the segment"},
		"an old entry behind the truncated ones": {logtest.IndexBytes([2]int32{10, 100}, [2]int32{50, 900}, [2]int32{40, 400}), 16, "an offset that does not rise"},
	} {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, indexPath, test.data)
		for use, call := range map[string]func(x *Offset) error{
			"verify":     func(x *Offset) error { _, err := x.Verify(); return err },
			"activate":   func(x *Offset) error { return x.Activate() },
			"lookup":     func(x *Offset) error { _, err := x.Lookup(1015); return err },
			"upperBound": func(x *Offset) error { _, _, err := x.UpperBound(150); return err },
			"truncateTo": func(x *Offset) error { return x.TruncateTo(1015) },
		} {
			x := reopenIndex(fsys, limits)
			err := call(x)
			var corrupt *logerr.CorruptionError
			require.ErrorAs(t, err, &corrupt, "%s, %s", name, use)
			require.Equal(t, indexPath, corrupt.Path)
			require.Equal(t, test.position, corrupt.Position, "%s, %s", name, use)
			require.Equal(t, test.reason, corrupt.Reason, "%s, %s", name, use)

			require.NoError(t, x.Reset(), "%s: rebuilt after %s", name, use)
			fillIndex(t, x, 0, 3)
			require.NoError(t, x.Seal())
			checkFilledIndex(t, reopenIndex(fsys, limits), 3)
			logtest.StoreFile(t, fsys, indexPath, test.data)
		}
	}
}

func TestF41_ADamagedIndexIsReadOnce(t *testing.T) {
	fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
	logtest.StoreFile(t, fsys.FS, indexPath, logtest.IndexBytes([2]int32{20, 100}, [2]int32{10, 200}, [2]int32{30, 300}))
	reads := 0
	fsys.FailWith(func(op, _ string) error {
		if op == "read" {
			reads++
		}
		return nil
	})
	x := reopenIndex(fsys, Limits{End: 1100, Size: 5000})
	for range 10 {
		_, err := x.Lookup(1015)
		require.True(t, logerr.Damaged(err), "%v", err)
	}
	require.Equal(t, 1, reads)
	require.NoError(t, x.Reset())
	fillIndex(t, x, 0, 3)
	checkFilledIndex(t, x, 3)
}

func TestF41_TheIndexOfAnEmptySegmentHasNoEntries(t *testing.T) {
	fsys := logtest.NewFS(t)
	logtest.StoreFile(t, fsys, indexPath, logtest.IndexBytes([2]int32{10, 100}))
	_, err := reopenIndex(fsys, Limits{End: 1000, Size: 0}).Verify()
	require.True(t, logerr.Damaged(err), "%v", err)
}

func TestF41_TheLastEntryOfASealedIndexIsCheckedBeforeItIsBelieved(t *testing.T) {
	for _, data := range [][]byte{
		logtest.IndexBytes([2]int32{10, 100}, [2]int32{100, 200}), logtest.IndexBytes([2]int32{20, 100}, [2]int32{10, 200}),
		logtest.IndexBytes([2]int32{5, 50}, [2]int32{10, 200}, [2]int32{20, 100}), logtest.IndexBytes([2]int32{-1, 50}),
	} {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, indexPath, data)
		_, _, err := reopenIndex(fsys, Limits{End: 1100, Size: 5000}).Last()
		require.True(t, logerr.Damaged(err), "%v", err)
	}
}

func TestAnIndexIndexedOncePerAppendCallIsTaken(t *testing.T) {
	// Older brokers wrote the last offset of a whole append with the position of its first batch.
	fsys := logtest.NewFS(t)
	logtest.StoreFile(t, fsys, indexPath, logtest.IndexBytes([2]int32{99, 100}))
	requireLookup(t, reopenIndex(fsys, Limits{End: 1100, Size: 5000}), 1099, 1099, 100)
}

func TestAMissingIndexIsSaidToBeMissing(t *testing.T) {
	_, err := reopenIndex(logtest.NewFS(t), unlimited()).Lookup(1000)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorIs(t, err, logerr.ErrStorage)
}

func TestF10_AFailedWriteOfTheIndexLosesNothing(t *testing.T) {
	for _, op := range []string{"write", "truncate"} {
		fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
		x := newTestIndex(t, fsys, logtest.RoomyIndex)
		fillIndex(t, x, 0, spillEntries)
		require.NoError(t, x.Write())
		fillIndex(t, x, spillEntries, 10)
		fsys.FailOnce(op)
		var err error
		if op == "write" {
			err = x.Write()
		} else {
			err = x.TruncateTo(1015)
		}
		require.ErrorIs(t, err, logtest.ErrInjected)
		checkFilledIndex(t, x, spillEntries+10)
		fillIndex(t, x, spillEntries+10, 1)
		require.NoError(t, x.Seal())
		checkFilledIndex(t, reopenIndex(fsys, unlimited()), spillEntries+11)
	}
}

func TestF10_AnAppendThatCannotSpillAddsNothing(t *testing.T) {
	fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	fillIndex(t, x, 0, spillEntries)
	fsys.FailOnce("write")
	require.ErrorIs(t, x.Append(1010+spillEntries*10, 100+spillEntries*100), logtest.ErrInjected)
	checkFilledIndex(t, x, spillEntries)
	fillIndex(t, x, spillEntries, 1)
	checkFilledIndex(t, x, spillEntries+1)
}

func TestLookupsInMemoryDoNotAllocate(t *testing.T) {
	x := newTestIndex(t, logtest.NewFS(t), logtest.RoomyIndex)
	fillIndex(t, x, 0, 1000)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if _, err := x.Lookup(5005); err != nil {
			t.Error(err)
		}
		if _, _, err := x.UpperBound(5050); err != nil {
			t.Error(err)
		}
	}))
}

// TestReadersSearchWhileTheWriterAppendsTruncatesAndSeals also holds every answer against what all states of the index
// have in common: entry i is offset 1010 + 10i at position 100 + 100i.
func TestReadersSearchWhileTheWriterAppendsTruncatesAndSeals(t *testing.T) {
	fsys := logtest.NewFS(t)
	x := newTestIndex(t, fsys, logtest.RoomyIndex)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for r := range 4 {
		readers.Go(func() {
			for i := int64(r); ; i += 37 {
				select {
				case <-done:
					return
				default:
				}
				if err := checkSharedLookup(x, 1000+i%50000); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	count := 0
	for round := range 30 {
		fillIndex(t, x, count, 700)
		count += 700
		switch round % 5 {
		case 1:
			require.NoError(t, x.Write())
		case 2:
			count = count * 2 / 3
			require.NoError(t, x.TruncateTo(1010+int64(count)*10))
		case 3:
			require.NoError(t, x.Seal())
			require.NoError(t, x.TruncateTo(1010+int64(count-10)*10))
			count -= 10
		case 4:
			require.NoError(t, x.Rewind(count-3))
			count -= 3
		}
	}
	close(done)
	readers.Wait()
	checkFilledIndex(t, x, count)
}

func checkSharedLookup(x *Offset, offset int64) error {
	entry, err := x.Lookup(offset)
	if err != nil {
		return err
	}
	if entry.Offset > max(offset, 1000) || entry.Position != (entry.Offset-1000)*10 {
		return fmt.Errorf("lookup of %d is %+v", offset, entry)
	}
	bound, found, err := x.UpperBound(offset)
	if err != nil {
		return err
	}
	if found && (bound.Position < offset || bound.Position != (bound.Offset-1000)*10) {
		return fmt.Errorf("upper bound of %d is %+v", offset, bound)
	}
	return nil
}

func TestTheOffsetIndexAgreesWithALinearScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		fsys := logtest.NewFS(t)
		cache := filecache.New(fsys, 2)
		file := cache.CreateLater(indexPath)
		require.NoError(t, file.CreateFile())
		x := NewOffset(file, 1000, logtest.RoomyIndex)
		var naive []OffsetEntry
		active := true
		last := func() OffsetEntry {
			if len(naive) == 0 {
				return OffsetEntry{1000, 0}
			}
			return naive[len(naive)-1]
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				if !active {
					require.NoError(t, x.Activate())
					active = true
				}
				offsetStep := rapid.Int64Range(1, 3).Draw(t, "offset step")
				positionStep := rapid.Int64Range(1, 3).Draw(t, "position step")
				for range rapid.SampledFrom([]int{1, 3, 200, spillEntries}).Draw(t, "entries") {
					next := last()
					next.Offset += offsetStep
					next.Position += positionStep
					require.NoError(t, x.Append(next.Offset, next.Position))
					naive = append(naive, next)
				}
			},
			"truncate": func(t *rapid.T) {
				offset := rapid.Int64Range(999, last().Offset+1).Draw(t, "offset")
				require.NoError(t, x.TruncateTo(offset))
				active = true
				naive = slices.DeleteFunc(naive, func(e OffsetEntry) bool { return e.Offset >= offset })
			},
			"rewind": func(t *rapid.T) {
				if !active {
					return
				}
				mark := max(0, len(naive)-rapid.IntRange(0, 5).Draw(t, "entries"))
				require.NoError(t, x.Rewind(mark))
				naive = naive[:mark]
			},
			"write": func(t *rapid.T) { require.NoError(t, x.Write()) },
			"seal": func(t *rapid.T) {
				require.NoError(t, x.Seal())
				active = false
			},
			"reopen": func(t *rapid.T) {
				require.NoError(t, x.Seal())
				if rapid.Bool().Draw(t, "preallocated") {
					storedTail(t, fsys, indexPath, 100*OffsetEntrySize)
				}
				require.NoError(t, x.File.Close())
				limits := Limits{End: last().Offset + 1, Size: last().Position + 1}
				x = OpenOffset(cache.Open(indexPath, vfs.ReadWrite), 1000, logtest.RoomyIndex, limits)
				active = false
			},
			"": func(t *rapid.T) {
				count, err := x.Entries()
				require.NoError(t, err)
				require.Equal(t, len(naive), count)
				offset := rapid.Int64Range(999, last().Offset+2).Draw(t, "lookup")
				want := OffsetEntry{1000, 0}
				for _, e := range naive {
					if e.Offset <= offset {
						want = e
					}
				}
				got, err := x.Lookup(offset)
				require.NoError(t, err)
				require.Equal(t, want, got, "lookup of %d", offset)

				position := rapid.Int64Range(0, last().Position+2).Draw(t, "position")
				i := slices.IndexFunc(naive, func(e OffsetEntry) bool { return e.Position >= position })
				bound, found, err := x.UpperBound(position)
				require.NoError(t, err)
				require.Equal(t, i >= 0, found, "upper bound of %d", position)
				if found {
					require.Equal(t, naive[i], bound, "upper bound of %d", position)
				}
			},
		})
	})
}

// storedTail lengthens a file by zeros.
func storedTail(t require.TestingT, fsys vfs.FS, name string, n int64) {
	file, err := fsys.Open(name, vfs.ReadWrite)
	require.NoError(t, err)
	info, err := file.Stat()
	require.NoError(t, err)
	require.NoError(t, file.Truncate(info.Size()+n))
	require.NoError(t, file.Close())
}

func FuzzOffsetIndexLoad(f *testing.F) {
	f.Add(logtest.IndexBytes([2]int32{43, 4200}), int64(1<<20), int64(1<<20))
	f.Add(logtest.IndexBytes([2]int32{10, 100}, [2]int32{20, 200}, [2]int32{0, 0}), int64(1100), int64(300))
	f.Add(logtest.IndexBytes([2]int32{0, 0}, [2]int32{0, 0}), int64(0), int64(0))
	f.Add([]byte{1, 2, 3}, int64(0), int64(0))
	f.Fuzz(func(t *testing.T, data []byte, end, size int64) {
		fsys := logtest.NewFS(t)
		logtest.StoreFile(t, fsys, indexPath, data)
		x := reopenIndex(fsys, Limits{End: end, Size: size})
		if err := x.Activate(); err != nil {
			require.True(t, logerr.Damaged(err), "%v", err)
			_, err := x.Lookup(1000)
			require.True(t, logerr.Damaged(err), "%v", err)
			return
		}
		count, err := x.Entries()
		require.NoError(t, err)
		if last, found, _ := x.Last(); found {
			require.Less(t, last.Offset, end)
			require.Less(t, last.Position, size)
		}
		require.NoError(t, x.Seal())
		require.Equal(t, data[:count*OffsetEntrySize], logtest.StoredFile(t, fsys, indexPath))
		for i := range count {
			relative := int64(int32(binary.BigEndian.Uint32(data[i*OffsetEntrySize:])))
			position := int64(int32(binary.BigEndian.Uint32(data[i*OffsetEntrySize+4:])))
			requireLookup(t, x, 1000+relative, 1000+relative, position)
		}
	})
}

// BenchmarkIndexLookup looks up offsets in the index of a full segment of 1 GiB.
func BenchmarkIndexLookup(b *testing.B) {
	const entries = 1 << 18
	dir := b.TempDir()
	fsys := vfs.OS()
	c := filecache.New(fsys, 4)
	file := c.CreateLater(dir + "/00000000000000001000.index")
	x := NewOffset(file, 1000, logtest.RoomyIndex)
	fillIndex(b, x, 0, entries)
	for _, place := range []string{"recent", "sealed"} {
		if place == "sealed" {
			require.NoError(b, x.Seal())
		}
		b.Run("in="+place, func(b *testing.B) {
			b.ReportAllocs()
			for i := int64(0); b.Loop(); i += 7919 {
				offset := 1000 + i%entries*10
				if place == "recent" {
					offset = 1000 + (entries-1-i%32)*10
				}
				if _, err := x.Lookup(offset); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
