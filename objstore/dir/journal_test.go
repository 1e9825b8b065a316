package dir_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/internal/base/overlay"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

const walFolder = "7/wal/"

// walWriter puts as the writer of a WAL does.
type walWriter struct {
	objstore.Store
	hint *journalhint.Writer
}

func asWriter(store objstore.Store) walWriter {
	return walWriter{Store: store, hint: &journalhint.Writer{MayBegin: func() bool { return true }}}
}

func (w walWriter) Put(ctx context.Context, key string, data []byte) error {
	return w.Store.Put(journalhint.With(ctx, w.hint), key, data)
}

func (w walWriter) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return w.Store.PutIfAbsent(journalhint.With(ctx, w.hint), key, data)
}

func windowKey(n int) string { return fmt.Sprintf("%s%05d", walFolder, n) }
func rowOf(n int) string     { return fmt.Sprintf("<row %d>", n) }

func putWindows(t testing.TB, store objstore.Store, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		require.NoError(t, store.PutIfAbsent(t.Context(), windowKey(n), []byte(rowOf(n))))
	}
}

func windowKeys(from, to int) (keys []string) {
	for n := from; n < to; n++ {
		keys = append(keys, windowKey(n))
	}
	return keys
}

func contents(t testing.TB, store objstore.Store) map[string]string {
	t.Helper()
	found := map[string]string{}
	for o, err := range objstore.Objects(t.Context(), store.List, "") {
		require.NoError(t, err)
		data, err := store.Get(t.Context(), o.Key)
		require.NoError(t, err)
		require.Len(t, data, int(o.Size))
		found[o.Key] = string(data)
	}
	return found
}

func keysOf(t testing.TB, store objstore.Store) []string {
	t.Helper()
	return slices.Sorted(maps.Keys(contents(t, store)))
}

// walFiles returns the bytes of the files in the WAL's folder, by name.
func walFiles(t testing.TB, fsys vfs.FS) map[string][]byte {
	t.Helper()
	entries, _ := fsys.List("store/" + walFolder)
	found := map[string][]byte{}
	for _, e := range entries {
		data, err := vfs.ReadFile(fsys, "store/"+walFolder+e.Name())
		require.NoError(t, err)
		found[e.Name()] = data
	}
	return found
}

func fileWith(t testing.TB, fsys vfs.FS, text string) (name string, offset int64) {
	t.Helper()
	for name, data := range walFiles(t, fsys) {
		if i := bytes.Index(data, []byte(text)); i >= 0 {
			return name, int64(i)
		}
	}
	return "", 0
}

func overwrite(t testing.TB, fsys vfs.FS, name string, offset int64, data []byte) {
	t.Helper()
	file, err := fsys.Open("store/"+walFolder+name, vfs.ReadWrite)
	require.NoError(t, err)
	_, err = file.WriteAt(data, offset)
	require.NoError(t, errors.Join(err, file.Close()))
}

func TestAJournalTakesASmallObjectWithOneWriteAndOneSync(t *testing.T) {
	disk := faultfs.New(memfs.New(), nil)
	writer := asWriter(open(t, disk, "store"))
	putWindows(t, writer, 0, 2)
	require.True(t, writer.hint.IsJournaled.Load())
	changes := disk.Trace(faultfs.Writes)
	putWindows(t, writer, 2, 12)
	require.Len(t, strings.Split(strings.TrimSpace(changes.String()), "\n"), 2*10, changes.String())
}

// remoteFS does not say that it is local.
type remoteFS struct{ vfs.FS }

func TestNoJournalBeginsOnAnotherMachinesFileSystemOrBeforeItIsAdmitted(t *testing.T) {
	disk := memfs.New()
	putWindows(t, asWriter(open(t, remoteFS{disk}, "store")), 0, 3)
	require.ElementsMatch(t, []string{".durable", "00000", "00001", "00002"}, slices.Collect(maps.Keys(walFiles(t, disk))))

	disk = memfs.New()
	writer, isAdmitted := asWriter(open(t, disk, "store")), false
	writer.hint.MayBegin = func() bool { return isAdmitted }
	putWindows(t, writer, 0, 3)
	require.ElementsMatch(t, []string{".durable", "00000", "00001", "00002"}, slices.Collect(maps.Keys(walFiles(t, disk))))

	// An earlier release puts its fence without a seal.
	require.NoError(t, vfs.WriteFileAtomic(disk, "store/"+windowKey(5), []byte("fence")))
	isAdmitted = true
	putWindows(t, writer, 3, 5)
	require.NotContains(t, walFiles(t, disk), "00004")
	require.ErrorIs(t, writer.PutIfAbsent(t.Context(), windowKey(5), nil), objstore.ErrExists)
}

func TestAnEarlierReleaseListsAJournalAsUnknownKeys(t *testing.T) {
	disk := memfs.New()
	putWindows(t, asWriter(open(t, disk, "store")), 0, 2)
	name, _ := fileWith(t, disk, rowOf(1))
	require.Regexp(t, `^[a-z]`, name, "it would skip a name that begins with a dot, and take the WAL for a shorter one")
	require.ErrorIs(t, open(t, disk, "store").Put(t.Context(), walFolder+name, nil), objstore.ErrInvalid)
}

func TestReadersAndToolsSeeAJournalAndDoNotSealIt(t *testing.T) {
	disk := memfs.New()
	writer := asWriter(open(t, disk, "store"))
	putWindows(t, writer, 0, 40)
	for _, store := range []objstore.Store{dir.OpenReadOnly(disk, "store"), open(t, overlay.New(disk), "store"), open(t, disk, "store")} {
		require.Equal(t, windowKeys(0, 40), keysOf(t, store))
	}
	putWindows(t, writer, 40, 41)
	require.True(t, writer.hint.IsJournaled.Load())
}

func TestAJournalWhoseSealWasLeftUnfinishedIsShownWhole(t *testing.T) {
	disk := memfs.New()
	putWindows(t, asWriter(open(t, disk, "store")), 0, 5)
	require.NoError(t, vfs.WriteFileAtomic(disk, "store/"+walFolder+".sealed", nil))
	reader := dir.OpenReadOnly(disk, "store")
	require.Equal(t, windowKeys(0, 4), keysOf(t, reader), "only a writer can decide on the last record")
	require.Equal(t, windowKeys(0, 5), keysOf(t, open(t, disk, "store")))
	require.Equal(t, windowKeys(0, 5), keysOf(t, reader))
}

func TestADeleteErasesARecordAndTheLastRemovesTheFolder(t *testing.T) {
	for _, isByOwner := range []bool{true, false} {
		disk := memfs.New()
		var store objstore.Store = asWriter(open(t, disk, "store"))
		putWindows(t, store, 0, 60)
		if !isByOwner {
			store = open(t, disk, "store")
		}
		require.NoError(t, store.Delete(t.Context(), windowKeys(1, 30)...))
		survivor := disk.CrashClean()
		for n := range 60 {
			name, _ := fileWith(t, survivor, rowOf(n))
			require.Equal(t, n == 0 || n >= 30, name != "", "row %d", n)
		}
		require.NoError(t, store.Delete(t.Context(), windowKeys(0, 60)...))
		_, err := disk.Stat("store/7")
		require.Error(t, err)
	}
}

func TestARecordBehindTheEndIsNoObject(t *testing.T) {
	disk := memfs.New()
	writer, successor := asWriter(open(t, disk, "store")), open(t, disk, "store")
	putWindows(t, writer, 0, 3)
	require.NoError(t, successor.PutIfAbsent(t.Context(), windowKey(3), []byte("fence")))
	require.ErrorIs(t, writer.PutIfAbsent(t.Context(), windowKey(3), []byte("late")), objstore.ErrExists)
	require.NoError(t, successor.Delete(t.Context(), windowKey(3)))
	require.Equal(t, windowKeys(0, 3), keysOf(t, open(t, disk, "store")))
}

func TestASegmentThatWasMadeAfterTheSealIsRemoved(t *testing.T) {
	disk := memfs.New()
	writer, successor := asWriter(open(t, disk, "store")), open(t, disk, "store")
	putWindows(t, writer, 0, 17) // which fills the first segment
	require.NoError(t, successor.PutIfAbsent(t.Context(), windowKey(17), []byte("fence")))
	require.ErrorIs(t, writer.PutIfAbsent(t.Context(), windowKey(17), []byte("late")), objstore.ErrExists)
	require.False(t, writer.hint.IsJournaled.Load())
	require.Equal(t, "fence", contents(t, successor)[windowKey(17)])
	name, _ := fileWith(t, disk, "late")
	require.Empty(t, name)
}

func TestAStoreThatClosesLeavesAShortJournalAsFiles(t *testing.T) {
	disk := memfs.New()
	writer := asWriter(open(t, disk, "store"))
	putWindows(t, writer, 0, 40)
	require.NoError(t, writer.Delete(t.Context(), windowKeys(1, 38)...))
	require.NoError(t, writer.Close())
	left := walFiles(t, disk.CrashClean())
	delete(left, ".durable")
	require.Equal(t, map[string][]byte{"00000": []byte(rowOf(0)), "00038": []byte(rowOf(38)), "00039": []byte(rowOf(39))}, left)
}

func TestADamagedRecordIsNotTheEndOfAJournal(t *testing.T) {
	for _, damage := range [][]byte{{'?'}, make([]byte, 4096)} {
		disk := memfs.New()
		putWindows(t, asWriter(open(t, disk, "store")), 0, 6)
		name, offset := fileWith(t, disk, rowOf(3))
		overwrite(t, disk, name, offset-offset%int64(len(damage)), damage)
		successor := open(t, disk, "store")
		require.NoError(t, successor.PutIfAbsent(t.Context(), windowKey(6), nil))
		require.Equal(t, slices.Concat(windowKeys(0, 3), windowKeys(4, 7)), keysOf(t, successor))
	}
}

func TestAReaderMissesNoRecordThatWasIncompleteWhenItPassed(t *testing.T) {
	disk := memfs.New()
	writer := asWriter(open(t, disk, "store"))
	require.NoError(t, writer.PutIfAbsent(t.Context(), windowKey(0), nil))
	for n := 1; n < 4; n++ {
		require.NoError(t, writer.PutIfAbsent(t.Context(), windowKey(n), []byte(rowOf(n)+strings.Repeat(".", 200<<10))))
	}
	name, offset := fileWith(t, disk, rowOf(1))
	overwrite(t, disk, name, offset, []byte{0})
	reads := 0
	reader := dir.OpenReadOnly(faultfs.New(disk, func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.OpReadAt {
			reads++
		}
		if reads == 2 {
			overwrite(t, disk, name, offset, []byte(rowOf(1)))
		}
		return faultfs.Fault{}
	}), "store")
	require.Equal(t, windowKeys(0, 4), keysOf(t, reader))
}

func TestAJournalIsSealedAndDeletedOnAFullDisk(t *testing.T) {
	disk := memfs.New()
	putWindows(t, asWriter(open(t, disk, "store")), 0, 100)
	successor := open(t, faultfs.New(disk, faultfs.NewQuota(100).Inject), "store")
	require.NoError(t, successor.PutIfAbsent(t.Context(), windowKey(100), []byte("fence")))
	require.Equal(t, windowKeys(0, 101), keysOf(t, successor))
	require.NoError(t, successor.Delete(t.Context(), windowKeys(0, 100)...))
}

func TestAnObjectIsAFileWhileNoSegmentFits(t *testing.T) {
	quota := faultfs.NewQuota(1000)
	writer := asWriter(open(t, faultfs.New(memfs.New(), func(op faultfs.Op) faultfs.Fault {
		if op.Len > quota.Left() && op.Kind == faultfs.OpWriteAt {
			return faultfs.Fault{Err: syscall.ENOSPC}
		}
		return faultfs.Fault{}
	}), "store"))
	putWindows(t, writer, 0, 3)
	require.False(t, writer.hint.IsJournaled.Load())
	quota.Free(1 << 20)
	putWindows(t, writer, 3, 5)
	require.True(t, writer.hint.IsJournaled.Load())
	require.Equal(t, windowKeys(0, 5), keysOf(t, writer))
}

// bufferedFS is local, and has no direct writes.
type bufferedFS struct{ vfs.FS }

func (bufferedFS) IsLocal(string) bool { return true }

// hollowFS drops what is written to its files.
type hollowFS struct{ bufferedFS }

type hollowFile struct{ vfs.File }

func (f hollowFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	file, err := f.FS.Open(name, mode)
	return hollowFile{file}, err
}

func (hollowFile) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }

func TestAJournalStopsGrowingAtItsBound(t *testing.T) {
	writer, object := asWriter(open(t, hollowFS{bufferedFS{memfs.New()}}, "store")), make([]byte, journalhint.MaxObjectBytes)
	n := 0
	for ; n < 2 || writer.hint.IsJournaled.Load(); n++ {
		require.Less(t, n, 256<<20/len(object))
		require.NoError(t, writer.PutIfAbsent(t.Context(), windowKey(n), object))
	}
	require.NoError(t, writer.Delete(t.Context(), windowKeys(1, 100)...))
	putWindows(t, writer, n, n+1)
	require.True(t, writer.hint.IsJournaled.Load())
}

func TestAWriterWhoseFolderWasRemovedConfirmsNoRecordInIt(t *testing.T) {
	disk := memfs.New()
	writer := asWriter(open(t, disk, "store"))
	putWindows(t, writer, 0, 3)
	require.NoError(t, vfs.RemoveAll(disk, "store"))
	require.ErrorIs(t, writer.PutIfAbsent(t.Context(), windowKey(3), nil), objstore.ErrTransient)
}

// runJournal is a history with every step in the life of two journals.
func (s *scenario) runJournal(first, second *dir.Store) {
	s.store = asWriter(first)
	for n := range 4 {
		s.putIfAbsent(windowKey(n), rowOf(n)+strings.Repeat(".", n*7000)) // the next one needs another segment
	}
	s.putIfAbsent(windowKey(4), strings.Repeat("4", 20_000))
	s.putIfAbsent(windowKey(2), "taken")
	s.put(windowKey(0), "emptied")
	s.put(windowKey(3), "replaced")
	s.delete(windowKey(1))
	s.putIfAbsent(windowKey(5), rowOf(5))

	owner := s.store
	s.store = second
	s.putIfAbsent(windowKey(5), "taken")
	s.putIfAbsent(windowKey(6), "fence")
	s.store = owner
	s.putIfAbsent(windowKey(6), "late")
	s.store = second
	s.delete(windowKeys(0, 5)...)

	s.store = asWriter(second)
	for n := range 3 {
		s.putIfAbsent(fmt.Sprint("8/wal/", n), rowOf(n))
	}
	_ = second.Close() // a fault may fail it
}

// atEveryCall runs the history of a journal once for each call of the file system, which gets a fault. It then cuts the power.
func atEveryCall(t *testing.T, fault func(*memfs.FS) faultfs.Fault) {
	t.Parallel()
	for n, isReached := 0, true; isReached; n += sweep.Count(3, 1) {
		disk := memfs.New()
		faulty := faultfs.New(disk, nil)
		first, second := open(t, faulty, "store"), open(t, bufferedFS{faulty}, "store")
		target := faulty.Calls() + n
		isReached = false
		faulty.SetInjector(func(op faultfs.Op) faultfs.Fault {
			if op.Index != target {
				return faultfs.Fault{}
			}
			isReached = true
			return fault(disk)
		})
		s := &scenario{T: t, may: map[string][]string{}}
		s.runJournal(first, second)
		for _, kept := range []float64{0, 0.5, 1} {
			s.check(disk.Crash(memfs.CrashOptions{Seed: uint64(n), KeepUnsynced: kept, Torn: true}))
		}
	}
}

func TestAJournalSurvivesAPowerCutAtEveryCall(t *testing.T) {
	atEveryCall(t, func(disk *memfs.FS) faultfs.Fault {
		disk.Kill()
		return faultfs.Fault{}
	})
}

func TestAJournalSurvivesTheFailureOfEveryCall(t *testing.T) {
	for _, after := range []bool{false, true} {
		t.Run(fmt.Sprint("after its effect: ", after), func(t *testing.T) {
			atEveryCall(t, func(*memfs.FS) faultfs.Fault { return faultfs.Fault{Err: syscall.EIO, After: after} })
		})
	}
}

func TestAnOwnerCanPutAKeyAgainThatAnotherStoreHasDeleted(t *testing.T) {
	disk := memfs.New()
	owner, other := asWriter(open(t, disk, "store")), open(t, disk, "store")
	putWindows(t, owner, 0, 3)
	require.NoError(t, other.Delete(t.Context(), windowKey(1)))
	require.NoError(t, owner.PutIfAbsent(t.Context(), windowKey(1), []byte("again")))
	require.ErrorIs(t, owner.PutIfAbsent(t.Context(), windowKey(2), []byte("again")), objstore.ErrExists)
	require.Equal(t, "again", contents(t, other)[windowKey(1)])
}

func TestStoresAgreeOnAFolderWithAJournalAfterRandomCalls(t *testing.T) {
	random := rand.New(rand.NewPCG(sweep.Seed(t), 0))
	for range sweep.Count(20, 500) {
		disk, model := memfs.New(), map[string]string{}
		stores := []objstore.Store{asWriter(open(t, disk, "store")), open(t, disk, "store"), dir.OpenReadOnly(disk, "store")}
		for step := range 80 {
			key, content := windowKey(random.IntN(12)), rowOf(step)+strings.Repeat(".", random.IntN(1<<random.IntN(20)))
			writer := stores[0]
			if step > 50 {
				writer = stores[random.IntN(2)]
			}
			_, isTaken := model[key]
			switch random.IntN(8) {
			case 0:
				require.NoError(t, writer.Put(t.Context(), key, []byte(content)))
				model[key] = content
			case 1, 2:
				require.NoError(t, writer.Delete(t.Context(), key))
				delete(model, key)
			case 3:
				require.True(t, maps.Equal(model, contents(t, stores[random.IntN(3)])))
			case 4:
				info, err := stores[random.IntN(3)].Head(t.Context(), key)
				require.Equal(t, isTaken, err == nil, "%v", err)
				require.EqualValues(t, len(model[key]), info.Size)
			default:
				err := writer.PutIfAbsent(t.Context(), key, []byte(content))
				require.Equal(t, isTaken, errors.Is(err, objstore.ErrExists), "%v", err)
				if err == nil {
					model[key] = content
				}
			}
		}
	}
}

// On a real disk, the reader's page cache meets the owner's direct writes.
func TestAReaderOnDiskFindsEachRecordOnceItsPutHasReturned(t *testing.T) {
	root := path.Join(t.TempDir(), "store")
	writer, reader := asWriter(open(t, vfs.OS(), root)), dir.OpenReadOnly(vfs.OS(), root)
	polling, stop := context.WithCancel(t.Context())
	var poller sync.WaitGroup
	poller.Go(func() {
		for polling.Err() == nil {
			_, _ = reader.List(polling, objstore.ListRequest{Prefix: walFolder, Limit: 1})
		}
	})
	for n := range 60 {
		putWindows(t, writer, n, n+1)
		data, err := dir.OpenReadOnly(vfs.OS(), root).Get(t.Context(), windowKey(n))
		require.NoError(t, err)
		require.Equal(t, rowOf(n), string(data))
	}
	stop()
	poller.Wait()
	require.Equal(t, windowKeys(0, 60), keysOf(t, reader))
	require.NoError(t, writer.Close())
}

func FuzzADamagedSegmentShowsOnlyWhatWasPut(f *testing.F) {
	f.Add(uint16(4096+28), []byte{0xff, 0xff, 0xff, 0xff}, uint16(0))
	f.Add(uint16(32), []byte{0, 200}, uint16(8200))
	f.Fuzz(func(t *testing.T, offset uint16, damage []byte, length uint16) {
		disk := memfs.New()
		writer := asWriter(open(t, disk, "store"))
		putWindows(t, writer, 0, 6)
		put := contents(t, writer)
		name, _ := fileWith(t, disk, rowOf(1))
		overwrite(t, disk, name, int64(offset), damage)
		if length > 0 {
			require.NoError(t, vfs.WriteFileAtomic(disk, "store/"+walFolder+name, walFiles(t, disk)[name][:length]))
		}
		require.Subset(t, put, contents(t, open(t, disk, "store")))
	})
}
