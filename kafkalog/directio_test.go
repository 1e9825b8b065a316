package kafkalog

import (
	"math/rand/v2"
	"syscall"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// alignedFS adds direct I/O to a file system, with the kernel's demands on alignment.
type alignedFS struct{ vfs.FS }

type alignedFile struct{ vfs.File }

func (f alignedFS) OpenDirect(name string) (vfs.File, error) {
	file, err := f.Open(name, vfs.ReadWrite)
	if err != nil {
		return nil, err
	}
	return alignedFile{file}, nil
}

func (f alignedFile) WriteAt(p []byte, position int64) (int, error) {
	if (uintptr(unsafe.Pointer(&p[0]))|uintptr(len(p))|uintptr(position))%vfs.DirectAlignment != 0 {
		return 0, syscall.EINVAL
	}
	return f.File.WriteAt(p, position)
}

func TestDirectIOAndPreallocationLeaveTheSameFiles(t *testing.T) {
	b := newBenchOn(t, vfs.OS())
	var files [5][][]byte
	for i := range files {
		c, rng := DefaultConfig(), rand.New(rand.NewPCG(1, 2))
		c.SegmentBytes, c.TailCacheBytes, c.DirectIO, c.Preallocate = 300_000, 16<<10, i > 0, i > 0
		if i%2 == 0 {
			c.DirectMinBytes = 5000
		}
		l, err := Open(b.env, t.TempDir(), Options{Config: c})
		require.NoError(t, err)
		for n := range int64(100) {
			next := data{size: rng.IntN(40_000) >> rng.IntN(8), seed: int(n)}
			_, err := l.Append(next.build(t), AppendOptions{LeaderEpoch: -1, Queue: i > 2})
			require.NoError(t, err)
			read, err := l.Read(max(n-rng.Int64N(8), 0), 1<<20)
			require.NoError(t, err)
			require.Equal(t, n, read.Batches[len(read.Batches)-1].BaseOffset())
		}
		require.NoError(t, l.Close())
		for _, base := range l.view.Load().bases() {
			files[i] = append(files[i], logtest.StoredFile(t, b.fs, RecordFile(l.dir, base)))
		}
	}
	for _, direct := range files[1:] {
		require.Equal(t, files[0], direct)
	}
}

// failingDirectFS opens files for direct I/O that take no write.
type failingDirectFS struct{ vfs.FS }

func (f failingDirectFS) OpenDirect(name string) (vfs.File, error) {
	return faultfs.New(f.FS, faultfs.FailMatching(faultfs.OpWriteVectorAt, "*.log", syscall.ENOSPC)).Open(name, vfs.ReadWrite)
}

func TestSmallAppendsGoThroughThePageCache(t *testing.T) {
	c := DefaultConfig()
	c.DirectIO, c.DirectMinBytes = true, 5000
	l := newBenchOn(t, failingDirectFS{memfs.New()}).open(Options{Config: c})
	mustAppend(t, l, data{size: 4000})
	require.Nil(t, l.view.Load().active().cache.Load(), "small appends take no memory")
	_, err := l.Append(data{size: 6000}.build(t), AppendOptions{})
	require.ErrorIs(t, err, syscall.ENOSPC)
}

func TestPreallocationIsAskedForOnceAndMayBeRefused(t *testing.T) {
	disk := faultfs.New(vfs.OS(), faultfs.FailMatching(faultfs.OpPreallocate, "*.log", syscall.ENOSPC))
	b, c := newBenchOn(t, disk), smallSegments()
	b.env.events.Fallback = func(e FallbackEvent) { b.note(e) }
	c.Preallocate = true
	l, err := Open(b.env, t.TempDir(), Options{Config: c})
	require.NoError(t, err)
	fill(t, l, 8)
	require.Len(t, eventsOf[FallbackEvent](b), len(l.view.Load().segments))
	require.NoError(t, l.Close())
}

func TestADirectGroupIsOneWriteOrNone(t *testing.T) {
	disk := faultfs.New(memfs.New(), nil)
	c, o := DefaultConfig(), AppendOptions{LeaderEpoch: -1}
	c.DirectIO = true
	l := newBenchOn(t, alignedFS{disk}).open(Options{Config: c})
	var group []batch.Batch
	for i := range int32(100) {
		group = append(group, data{producer: 1, sequence: i}.build(t))
	}
	mustAppend(t, l, data{})
	for _, last := range []data{{size: 1 << 20}, {producer: 2, txn: true}, {producer: 1, sequence: 99}, {producer: 1, sequence: 500}} {
		_, ok, err := l.TryAppendVerbatimGroup(append(group[:100:100], last.build(t)), o)
		require.NoError(t, err)
		require.False(t, ok)
	}
	disk.SetInjector(faultfs.FailMatching(faultfs.OpWriteAt, "*.log", syscall.ENOSPC))
	_, _, err := l.TryAppendVerbatimGroup(group, o)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Empty(t, l.ActiveProducers())
	disk.SetInjector(nil)
	require.EqualValues(t, 1, mustAppend(t, l, data{}))

	before := disk.Count(faultfs.OpWriteAt, faultfs.OpReadAt)
	results, ok, err := l.TryAppendVerbatimGroup(group, o)
	require.NoError(t, err)
	require.True(t, ok)
	require.EqualValues(t, 101, results[99].BaseOffset)
	require.False(t, l.ReadMayBlock(0))
	require.Len(t, baseOffsets(t, allBytes(t, l)), 102)
	require.Equal(t, before+1, disk.Count(faultfs.OpWriteAt, faultfs.OpReadAt), "reads come from the tail cache")
}
