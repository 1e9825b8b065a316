package filecache

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs"
)

// handleFiles makes n files, each with its name as content, and a cache of at most max descriptors over them.
func handleFiles(t testing.TB, n, max int) (*logtest.ProbeFS, *Cache, []*Handle) {
	t.Helper()
	fsys := &logtest.ProbeFS{FS: logtest.NewFS(t)}
	c := New(fsys, max)
	handles := make([]*Handle, n)
	for i := range handles {
		name := logfile.Path(logtest.Dir, int64(i), logfile.LogSuffix)
		logtest.StoreFile(t, fsys.FS, name, []byte(name))
		handles[i] = c.Open(name, vfs.ReadWrite)
	}
	return fsys, c, handles
}

func mustAcquire(t testing.TB, h *Handle) vfs.File {
	t.Helper()
	file, err := h.Acquire()
	require.NoError(t, err)
	return file
}

// use acquires and releases.
func use(t testing.TB, handles ...*Handle) {
	t.Helper()
	for _, h := range handles {
		mustAcquire(t, h)
		h.Release()
	}
}

func contentOf(t testing.TB, file vfs.File) string {
	t.Helper()
	info, err := file.Stat()
	require.NoError(t, err)
	data := make([]byte, info.Size())
	_, err = file.ReadAt(data, 0)
	require.NoError(t, err)
	return string(data)
}

func TestAFileIsOpenedWhenItIsFirstNeededAndOnce(t *testing.T) {
	fsys, c, handles := handleFiles(t, 1, 4)
	require.Zero(t, fsys.Opens.Load())
	use(t, handles[0], handles[0], handles[0])
	require.EqualValues(t, 1, fsys.Opens.Load())
	require.Equal(t, 1, c.openFiles())

	a, b := mustAcquire(t, handles[0]), mustAcquire(t, handles[0])
	require.Same(t, a, b)
	require.Equal(t, handles[0].Path(), contentOf(t, a))
	handles[0].Release()
	handles[0].Release()
}

func TestTheFileUsedLongestAgoIsClosedForAnother(t *testing.T) {
	fsys, c, handles := handleFiles(t, 4, 3)
	use(t, handles[0], handles[1], handles[2], handles[0])
	require.EqualValues(t, 3, fsys.Opens.Load())
	use(t, handles[3])
	require.EqualValues(t, 3, fsys.OpenNow.Load())
	require.EqualValues(t, 4, fsys.Opens.Load())
	use(t, handles[0], handles[2], handles[3])
	require.EqualValues(t, 4, fsys.Opens.Load(), "handle 1 was the one closed")
	use(t, handles[1])
	require.EqualValues(t, 5, fsys.Opens.Load())
	use(t, handles[2], handles[3], handles[1])
	require.EqualValues(t, 5, fsys.Opens.Load(), "handle 0 was the one closed")
	require.Equal(t, 3, c.openFiles())
}

func TestFilesThatAreHeldStayOpenAndTheSurplusClosesOnRelease(t *testing.T) {
	fsys, c, handles := handleFiles(t, 5, 2)
	for _, h := range handles {
		require.Equal(t, h.Path(), contentOf(t, mustAcquire(t, h)))
	}
	require.EqualValues(t, 5, fsys.OpenNow.Load(), "none of them may be taken from its reader")
	for _, h := range handles {
		h.Release()
	}
	require.EqualValues(t, 2, fsys.OpenNow.Load())
	require.Equal(t, 2, c.openFiles())
	require.EqualValues(t, 5, fsys.Opens.Load())
}

func TestAPinnedFileIsNeitherClosedNorCounted(t *testing.T) {
	fsys, c, handles := handleFiles(t, 6, 2)
	for _, h := range handles[:3] {
		_, err := h.Pin()
		require.NoError(t, err)
	}
	use(t, handles...)
	require.EqualValues(t, 5, fsys.OpenNow.Load(), "three pinned, two others")
	opens := fsys.Opens.Load()
	use(t, handles[:3]...)
	require.Equal(t, opens, fsys.Opens.Load())

	_, err := handles[0].Pin()
	require.NoError(t, err)
	handles[0].Unpin()
	for _, h := range handles[:3] {
		h.Unpin()
	}
	use(t, handles...)
	require.EqualValues(t, 2, fsys.OpenNow.Load())
	require.Equal(t, 2, c.openFiles())
}

func TestARenamedFileIsReopenedUnderItsNewName(t *testing.T) {
	fsys, _, handles := handleFiles(t, 3, 1)
	content := handles[0].Path()
	held := mustAcquire(t, handles[0])
	require.NoError(t, handles[0].Rename(content+logfile.DeletedSuffix))
	require.Equal(t, content+logfile.DeletedSuffix, handles[0].Path())
	require.Equal(t, content, contentOf(t, held))
	handles[0].Release()
	use(t, handles[1], handles[2])
	require.Equal(t, content, contentOf(t, mustAcquire(t, handles[0])))
	handles[0].Release()
	_, err := fsys.Stat(content)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestAFailedRenameLeavesTheHandleAsItWas(t *testing.T) {
	fsys, _, handles := handleFiles(t, 1, 1)
	name := handles[0].Path()
	fsys.FailOnce("rename")
	require.ErrorIs(t, handles[0].Rename("other"), logtest.ErrInjected)
	require.Equal(t, name, handles[0].Path())
	use(t, handles[0])
}

func TestARemovedFileStaysReadableUntilItsLastReaderReleases(t *testing.T) {
	fsys, c, handles := handleFiles(t, 1, 4)
	content := handles[0].Path()
	first, second := mustAcquire(t, handles[0]), mustAcquire(t, handles[0])
	require.NoError(t, handles[0].Remove())
	_, err := fsys.Stat(content)
	require.ErrorIs(t, err, fs.ErrNotExist)
	_, err = handles[0].Acquire()
	require.ErrorIs(t, err, logerr.ErrClosed)

	handles[0].Release()
	require.Equal(t, content, contentOf(t, second))
	require.Same(t, first, second)
	handles[0].Release()
	require.Zero(t, fsys.OpenNow.Load())
	require.Zero(t, c.openFiles())
	require.NoError(t, handles[0].Remove(), "a second time")
	require.NoError(t, handles[0].Close(), "or closed after it")
}

func TestAFileThatIsGoneCanBeRemovedAndAFailedRemoveCanBeRepeated(t *testing.T) {
	fsys, _, handles := handleFiles(t, 2, 4)
	require.NoError(t, fsys.Remove(handles[0].Path()))
	require.NoError(t, handles[0].Remove())

	fsys.FailOnce("remove")
	require.ErrorIs(t, handles[1].Remove(), logtest.ErrInjected)
	use(t, handles[1])
	require.NoError(t, handles[1].Remove())
}

func TestAClosedHandleLeavesItsFile(t *testing.T) {
	fsys, c, handles := handleFiles(t, 1, 4)
	use(t, handles[0])
	require.NoError(t, handles[0].Close())
	require.Zero(t, fsys.OpenNow.Load())
	require.Zero(t, c.openFiles())
	_, err := handles[0].Acquire()
	require.ErrorIs(t, err, logerr.ErrClosed)
	_, err = fsys.Stat(handles[0].Path())
	require.NoError(t, err)
}

func TestAClosedCacheOpensNothingAndClosesWhatIsReleased(t *testing.T) {
	fsys, c, handles := handleFiles(t, 3, 4)
	use(t, handles[0], handles[1])
	held := mustAcquire(t, handles[1])
	c.Close()
	require.EqualValues(t, 1, fsys.OpenNow.Load())
	require.Equal(t, handles[1].Path(), contentOf(t, held))
	for _, h := range handles {
		_, err := h.Acquire()
		require.ErrorIs(t, err, logerr.ErrClosed)
	}
	handles[1].Release()
	require.Zero(t, fsys.OpenNow.Load())
	require.Zero(t, c.openFiles())
}

func TestCreateMakesTheFileOnceAndReopensItWithItsContent(t *testing.T) {
	fsys, c, handles := handleFiles(t, 2, 1)
	h := c.CreateLater(logtest.Dir + "/new")
	_, err := mustAcquire(t, h).WriteAt([]byte("content"), 0)
	require.NoError(t, err)
	h.Release()
	use(t, handles...)
	require.Equal(t, "content", contentOf(t, mustAcquire(t, h)))
	h.Release()
	require.EqualValues(t, 1, fsys.OpenNow.Load())

	_, err = c.Open(logtest.Dir+"/absent", vfs.ReadWrite).Acquire()
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorIs(t, err, logerr.ErrStorage)
	require.Zero(t, c.openFiles(), "a failed open takes no room, and what was closed for it stays closed")
}

func TestWhenDescriptorsRunOutIdleFilesAreClosedAndTheOpenIsTriedAgain(t *testing.T) {
	for _, exhausted := range []error{syscall.EMFILE, syscall.ENFILE} {
		fsys, c, handles := handleFiles(t, 20, 100)
		use(t, handles[:15]...)
		const limit = 15
		fsys.FailWith(func(op, name string) error {
			if op == "open" && fsys.OpenNow.Load() >= limit {
				return &fs.PathError{Op: "open", Path: name, Err: exhausted}
			}
			return nil
		})
		use(t, handles[15:]...)
		require.LessOrEqual(t, fsys.OpenNow.Load(), int64(limit))

		for _, h := range handles[:15] {
			mustAcquire(t, h)
		}
		_, err := handles[16].Acquire()
		require.ErrorIs(t, err, exhausted, "every descriptor is held")
		require.Equal(t, 15, c.openFiles())
		handles[3].Release()
		use(t, handles[16])
	}
}

func TestFilesBesideTheCacheFindRoomWhenDescriptorsRunOut(t *testing.T) {
	fsys, c, handles := handleFiles(t, 5, 100)
	use(t, handles...)
	fsys.FailWith(func(op, _ string) error {
		if op == "open" && fsys.OpenNow.Load() >= 5 {
			return syscall.EMFILE
		}
		return nil
	})
	require.NoError(t, logfile.Replace(c.FileSystem(), logtest.Dir+"/x", []byte("content")))
	require.Equal(t, "content", string(logtest.StoredFile(t, c.FileSystem(), logtest.Dir+"/x")))
	use(t, handles...)
}

func TestAFileThatCannotBeOpenedIsAnErrorOfThatCallAlone(t *testing.T) {
	fsys, c, handles := handleFiles(t, 1, 1)
	fsys.FailOnce("open")
	_, err := handles[0].Acquire()
	require.ErrorIs(t, err, logtest.ErrInjected)
	require.Equal(t, &logerr.IOError{Op: "open", Path: handles[0].Path(), Err: logtest.ErrInjected}, err)
	require.Zero(t, c.openFiles())
	use(t, handles[0])
}

func TestF10_ADescriptorThatCannotBeClosedMayHaveLostWrites(t *testing.T) {
	fsys, c, handles := handleFiles(t, 2, 1)
	readOnly := c.Open(handles[1].Path(), vfs.ReadOnly)
	use(t, handles[0])
	fsys.FailOnce("close")
	use(t, readOnly)
	_, err := handles[0].Acquire()
	require.ErrorIs(t, err, logtest.ErrInjected)
	require.ErrorIs(t, handles[0].Close(), logtest.ErrInjected)

	fsys.FailOnce("close")
	use(t, handles[1], readOnly)
}

func TestReleasingTooOftenPanics(t *testing.T) {
	_, _, handles := handleFiles(t, 1, 1)
	use(t, handles[0])
	require.Panics(t, handles[0].Release)
}

func TestAcquiringAnOpenFileDoesNotAllocate(t *testing.T) {
	_, _, handles := handleFiles(t, 2, 2)
	use(t, handles...)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		use(t, handles...)
	}))
}

// TestManyReadersShareFewDescriptors opens, reads, renames, removes and closes from many goroutines over a cache that
// has room for a few files only.
func TestManyReadersShareFewDescriptors(t *testing.T) {
	const files, most, workers = 40, 6, 8
	fsys, c, handles := handleFiles(t, files, most)
	var contents [files]string
	for i, h := range handles {
		contents[i] = h.Path()
	}
	var group sync.WaitGroup
	for worker := range workers {
		group.Go(func() {
			random := rand.New(rand.NewPCG(uint64(worker), 1))
			for step := range 2000 {
				i := random.IntN(files)
				if err := stressHandle(handles[i], contents[i], random, step); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for step := range 10 {
		victim := handles[step*3]
		require.NoError(t, victim.Rename(victim.Path()+logfile.DeletedSuffix))
		if step%2 == 0 {
			require.NoError(t, victim.Remove())
		} else {
			require.NoError(t, victim.Close())
		}
	}
	group.Wait()
	require.LessOrEqual(t, fsys.MaxOpen.Load(), int64(most+2*workers), "one more for each file that somebody holds")
	require.LessOrEqual(t, fsys.OpenNow.Load(), int64(most))
	require.EqualValues(t, c.openFiles(), fsys.OpenNow.Load())
	c.Close()
	require.Zero(t, fsys.OpenNow.Load())
	require.Zero(t, c.openFiles())
}

func stressHandle(h *Handle, content string, random *rand.Rand, step int) error {
	acquire, release := h.Acquire, h.Release
	if step%7 == 0 {
		acquire, release = h.Pin, h.Unpin
	}
	file, err := acquire()
	if err == logerr.ErrClosed {
		return nil // the test removed it
	}
	if err != nil {
		return err
	}
	defer release()
	from := random.IntN(len(content))
	buf := make([]byte, len(content)-from)
	if _, err := file.ReadAt(buf, int64(from)); err != nil || string(buf) != content[from:] {
		return fmt.Errorf("read %q from %q: %w", buf, content, err)
	}
	return nil
}

func BenchmarkHandleAcquire(b *testing.B) {
	_, _, handles := handleFiles(b, 8, 8)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		h := handles[i%len(handles)]
		if _, err := h.Acquire(); err != nil {
			b.Fatal(err)
		}
		h.Release()
	}
}

func BenchmarkHandleAcquireParallel(b *testing.B) {
	_, _, handles := handleFiles(b, 8, 8)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i++ {
			h := handles[i%len(handles)]
			if _, err := h.Acquire(); err != nil {
				b.Error(err)
				return
			}
			h.Release()
		}
	})
}

// openFiles returns how many descriptors are open, pinned ones included.
func (c *Cache) openFiles() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.open + c.mu.pinned
}
