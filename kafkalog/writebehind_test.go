package kafkalog

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logtest"
	"github.com/tidemark-io/tidemark/internal/testing/fulldisk"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

var queued = AppendOptions{LeaderEpoch: -1, Queue: true}

// behindEnv returns an environment whose logs share so many bytes for their tails.
func behindEnv(t *testing.T, fsys vfs.FS, tailBytes int64) *Env {
	env := NewEnv(EnvOptions{FS: fsys, TailBytes: tailBytes, Events: Events{Failed: func(FailedEvent) {}, CloseFailed: func(FailedEvent) {}}})
	t.Cleanup(func() { require.NoError(t, env.Close()) })
	return env
}

func openBehind(t *testing.T, env *Env, dir string, c Config) *Log {
	l, err := Open(env, dir, Options{Config: c})
	require.NoError(t, err)
	return l
}

// queue appends n batches with a value of so many bytes each.
func queue(t *testing.T, l *Log, n, size int) {
	for i := range n {
		_, err := l.Append(data{size: size, seed: i}.build(t), queued)
		require.NoError(t, err)
	}
}

func storedRecords(t *testing.T, fsys vfs.FS, l *Log) []byte {
	all := []byte{}
	for _, base := range l.view.Load().bases() {
		if l.Size() > 0 {
			all = append(all, logtest.StoredFile(t, fsys, RecordFile(l.dir, base))...)
		}
	}
	return all
}

// reservingFS is [alignedFS] on a file system that keeps reservations.
type reservingFS struct{ alignedFS }

func (reservingFS) KeepsReservations(string) bool { return true }

// behindModel is a log, and the batches that it must hold, of one record each.
type behindModel struct {
	log     *Log
	batches [][]byte
}

func (m *behindModel) from(offset int) []byte {
	return append([]byte{}, slices.Concat(m.batches[offset:]...)...)
}

func (m *behindModel) step(t *testing.T, rng *rand.Rand, mem vfs.FS) {
	l := m.log
	switch n := rng.IntN(100); {
	case n < 60:
		b := data{size: rng.IntN(100_000) >> rng.IntN(10), seed: rng.Int()}.build(t)
		_, err := l.Append(b, AppendOptions{LeaderEpoch: -1, Queue: n > 3})
		require.NoError(t, err)
		m.batches = append(m.batches, b)
	case n < 85 && len(m.batches) > 0:
		from := max(len(m.batches)-1-rng.IntN(20), 0)
		read, err := l.ReadRaw(int64(from), l.LogEnd(), 1<<30)
		require.NoError(t, err)
		require.True(t, bytes.Equal(m.from(from), read.Bytes))
	case n < 89:
		_, err := l.SyncTo()
		require.NoError(t, err)
		require.True(t, bytes.HasPrefix(storedRecords(t, mem, l), m.from(0)), "only padding may follow")
	case n < 92:
		m.batches = m.batches[:max(len(m.batches)-rng.IntN(5), 0)]
		require.NoError(t, l.TruncateTo(int64(len(m.batches))))
	case n < 96:
		c := l.ConfigSnapshot()
		c.DirectIO, c.Preallocate = rng.IntN(2) == 0, rng.IntN(4) == 0
		l.SetConfig(c)
	default:
		<-time.After(time.Duration(rng.IntN(1000)) * time.Millisecond)
	}
}

func TestLogsThatShareAPoolOfTailsAgreeWithAPlainModel(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			rng, mem := rand.New(rand.NewPCG(seed, 1)), memfs.New()
			limit := int64(128<<10) << (seed % 4 * 2)
			env := behindEnv(t, reservingFS{alignedFS{mem}}, limit)
			c := DefaultConfig()
			c.SegmentBytes, c.DirectMinBytes, c.TailCacheBytes = 700_000, 20_000, 30_000
			models := make([]behindModel, 4)
			for i := range models {
				models[i].log = openBehind(t, env, fmt.Sprint("data/orders-", i), c)
			}
			for range 400 {
				models[rng.IntN(len(models))].step(t, rng, mem)
				require.LessOrEqual(t, env.TailBytes(), limit)
			}
			<-time.After(2 * time.Second)
			require.Zero(t, env.TailBytes(), "idle logs keep no memory")
			for _, m := range models {
				require.Empty(t, m.log.Check())
				require.NoError(t, m.log.Close())
				require.True(t, bytes.Equal(m.from(0), storedRecords(t, mem, m.log)), "seed %d", seed)
			}
		})
	}
}

func TestQueuedAppendsAreReadFromMemoryAndWrittenInLargePieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New(), nil)
		l := openBehind(t, behindEnv(t, disk, 8<<20), testDir, DefaultConfig())
		calls := disk.Trace(func(op faultfs.Op) bool {
			isTransfer := op.Kind == faultfs.OpReadAt || op.Kind == faultfs.OpWriteAt || op.Kind == faultfs.OpWriteVectorAt
			return isTransfer && op.Name == RecordFile(testDir, 0)
		})
		for offset := range int64(100) {
			queue(t, l, 1, 10_000)
			synctest.Wait()
			read, err := l.Read(offset, 1<<20)
			require.NoError(t, err)
			require.Len(t, read.Batches, 1)
		}
		require.Equal(t, 3, bytes.Count([]byte(calls.String()), []byte(".log")), "%s", calls)
	})
}

func TestAnIdleTailIsWrittenWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.New()
		env := behindEnv(t, mem, 8<<20)
		var logs []*Log
		for i := range 20 {
			l := openBehind(t, env, fmt.Sprint("data/orders-", i), DefaultConfig())
			queue(t, l, 2, 100)
			require.Empty(t, storedRecords(t, mem, l))
			logs = append(logs, l)
		}
		<-time.After(time.Second)
		for _, l := range logs {
			require.Equal(t, allBytes(t, l), storedRecords(t, mem, l))
		}
	})
}

func TestAFullDiskRefusesTheAppendAndNotItsLaterWrite(t *testing.T) {
	for free := int64(0); free < 400_000; free += 37_000 {
		mem := memfs.New()
		disk := fulldisk.New(mem)
		l := openBehind(t, behindEnv(t, disk.FS(), 8<<20), testDir, DefaultConfig())
		queue(t, l, 3, 5000)
		disk.Leave(free)
		var err error
		for appends := 0; err == nil && appends < 1000; appends++ {
			_, err = l.Append(data{size: 5000}.build(t), queued)
		}
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.NoError(t, l.Failed())
		_, err = l.SyncTo()
		require.NoError(t, err)
		require.Equal(t, allBytes(t, l), storedRecords(t, mem, l))
		disk.Free()
		queue(t, l, 1, 5000)
	}
}

func TestWhereAReservationProvesNothingAppendsAreWrittenAtOnce(t *testing.T) {
	mem := memfs.New()
	l := openBehind(t, behindEnv(t, struct{ vfs.FS }{mem}, 8<<20), testDir, DefaultConfig())
	queue(t, l, 3, 100)
	require.Equal(t, allBytes(t, l), storedRecords(t, mem, l))
}

func TestAfterAFailedWriteOfItsTailALogRefusesAppendsAndServesReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New(), nil)
		l := openBehind(t, behindEnv(t, disk, 8<<20), testDir, DefaultConfig())
		queue(t, l, 3, 100)
		disk.SetInjector(faultfs.FailMatching(faultfs.OpWriteVectorAt, "data/*/*.log", syscall.EIO))
		<-time.After(5 * time.Second)
		disk.SetInjector(nil)
		require.ErrorIs(t, l.Failed(), syscall.EIO)
		_, err := l.Append(data{}.build(t), queued)
		require.ErrorIs(t, err, syscall.EIO)
		_, err = l.SyncTo()
		require.ErrorIs(t, err, syscall.EIO)
		require.Len(t, baseOffsets(t, allBytes(t, l)), 3)
		require.NoError(t, l.Close())
		require.ErrorIs(t, l.WriteQueued(), syscall.EIO)
	})
}

func TestLinkedSegmentsHaveTheQueuedAppends(t *testing.T) {
	mem := memfs.New()
	l := openBehind(t, behindEnv(t, mem, 8<<20), testDir, DefaultConfig())
	queue(t, l, 3, 100)
	require.NoError(t, mem.MkdirAll("kept"))
	require.NoError(t, l.LinkSegments("kept"))
	require.Equal(t, allBytes(t, l), logtest.StoredFile(t, mem, RecordFile("kept", 0)))
}

func TestASocketGetsARangeThatIsPartlyInTheFile(t *testing.T) {
	l := openBehind(t, behindEnv(t, vfs.OS(), 8<<20), t.TempDir(), DefaultConfig())
	queue(t, l, 100, 10_000)
	require.NoError(t, l.WriteQueued())
	queue(t, l, 3, 10_000)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	sender, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	receiver, err := listener.Accept()
	require.NoError(t, err)
	received := make(chan []byte)
	go func() {
		all, _ := io.ReadAll(receiver) // an error leaves too little
		received <- all
	}()
	regions, err := l.ReadRegions(0, l.LogEnd(), 1<<30)
	require.NoError(t, err)
	defer regions.Release()
	_, err = regions.WriteTo(sender)
	require.NoError(t, err)
	require.NoError(t, sender.Close())
	got := <-received
	require.NoError(t, receiver.Close())
	require.NoError(t, listener.Close())
	require.Len(t, baseOffsets(t, got), 103)
	for len(got) > 0 {
		var b batch.Batch
		b, got, err = batch.Next(got)
		require.NoError(t, err)
		require.NoError(t, b.VerifyCRC())
	}
}
