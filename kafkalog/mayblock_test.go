package kafkalog

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func directConfig() Config {
	c := DefaultConfig()
	c.DirectIO, c.TailCacheBytes = true, 8192
	return c
}

func TestSettingUpASegmentMayBlock(t *testing.T) {
	l := newBenchOn(t, alignedFS{memfs.New()}).open(Options{})
	one, o := data{}.build(t), AppendOptions{LeaderEpoch: -1}
	preallocated := DefaultConfig()
	preallocated.Preallocate = true
	for i, c := range []Config{DefaultConfig(), directConfig(), DefaultConfig(), preallocated} {
		l.SetConfig(c)
		require.True(t, l.AppendMayBlock(len(one), epochMs), i)
		require.True(t, l.VerbatimAppendMayBlock(one, o), i)
		mustAppend(t, l, data{})
		require.Equal(t, c.DirectIO || c.Preallocate, l.AppendMayBlock(len(one), epochMs), i)
		require.False(t, l.VerbatimAppendMayBlock(one, o), i)
	}
}

func TestReadingWhatBypassedThePageCacheMayBlock(t *testing.T) {
	l := newBenchOn(t, alignedFS{memfs.New()}).open(Options{Config: directConfig()})
	for range 10 {
		mustAppend(t, l, data{size: 5000})
	}
	require.True(t, l.ReadMayBlock(0))
	require.False(t, l.ReadMayBlock(9))
	l.SetConfig(DefaultConfig())
	mustAppend(t, l, data{size: 5000})
	require.True(t, l.ReadMayBlock(9))
	require.False(t, l.ReadMayBlock(10))
	require.NoError(t, l.TruncateTo(5))
	require.True(t, l.ReadMayBlock(4))
}

func TestADirectWriterQueuesVerbatimAppendsUntilItIsFull(t *testing.T) {
	disk := faultfs.New(memfs.New(), nil)
	l := newBenchOn(t, alignedFS{disk}).open(Options{Config: directConfig()})
	mustAppend(t, l, data{})
	device := make(chan struct{})
	disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.OpWriteAt {
			<-device
		}
		return faultfs.Fault{}
	})
	one, o := data{size: 1000}.build(t), AppendOptions{LeaderEpoch: -1}
	for !l.VerbatimAppendMayBlock(one, o) {
		_, err := l.AppendVerbatim(one, o)
		require.NoError(t, err)
	}
	require.Greater(t, l.LogEnd(), int64(8))
	queued := allBytes(t, l)
	close(device)
	require.NoError(t, l.Sync())
	require.Equal(t, queued, logtest.StoredFile(t, disk, RecordFile(testDir, 0))[:len(queued)])
	require.False(t, l.VerbatimAppendMayBlock(one, o))

	disk.SetInjector(faultfs.FailMatching(faultfs.OpWriteAt, "*.log", syscall.ENOSPC))
	durable := l.LogEnd()
	_, err := l.AppendVerbatim(one, o)
	require.NoError(t, err)
	require.ErrorIs(t, l.Sync(), syscall.ENOSPC)
	require.ErrorIs(t, l.Failed(), ErrStorage)
	require.Equal(t, durable, l.RecoveryPoint())
	require.NoError(t, l.Close())
}

func TestQueuedDirectWritesLeaveTheSameLog(t *testing.T) {
	var logs [2][]byte
	for i := range logs {
		b, c, rng := newBenchOn(t, alignedFS{memfs.New()}), directConfig(), rand.New(rand.NewPCG(1, 2))
		c.SegmentBytes, c.DirectIO, c.DirectMinBytes = 100_000, i > 0, 500
		l := b.open(Options{Config: c})
		for n := range 1000 {
			d := data{size: rng.IntN(20_000) >> rng.IntN(8), seed: n}
			_, err := l.AppendVerbatim(d.build(t), AppendOptions{LeaderEpoch: -1})
			require.NoError(t, err)
			switch rng.IntN(20) {
			case 0:
				mustAppend(t, l, d)
			case 1:
				err = l.TruncateTo(l.LogEnd() - 1)
			case 2:
				err = l.Sync()
			case 3, 4, 5:
				_, err = l.Read(max(l.LogEnd()-rng.Int64N(20), 0), 1<<20)
			}
			require.NoError(t, err)
		}
		logs[i] = allBytes(t, b.reopen(l, Options{Config: c}))
	}
	require.Equal(t, logs[0], logs[1])
}
