package kafkalog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// fillAndClose writes a log of batches of one record, and returns each batch as it is stored.
func fillAndClose(t testing.TB, fsys vfs.FS, dir string, c Config, count, valueBytes int) (batches [][]byte) {
	env := NewEnv(EnvOptions{FS: fsys})
	l, err := Open(env, dir, Options{Config: c})
	require.NoError(t, err)
	for i := range count {
		builder := batch.NewBuilder(batch.BuilderOptions{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
		builder.Add(1, nil, bytes.Repeat([]byte{byte(i)}, valueBytes))
		b, err := builder.Build()
		require.NoError(t, err)
		_, err = l.Append(b, AppendOptions{})
		require.NoError(t, err)
		if count <= 1000 {
			batches = append(batches, b)
		}
	}
	require.NoError(t, l.Sync())
	require.NoError(t, env.Close())
	return batches
}

func TestARawReadEndsBeforeADamagedBatchAndThenFails(t *testing.T) {
	const count, perSegment = 12, 4
	for _, valueBytes := range []int{10, 100_000, verifyStep + 1} {
		for damaged := range count {
			files, c := memfs.New(), DefaultConfig()
			c.SegmentBytes = int64(perSegment * (valueBytes + 80))
			batches := fillAndClose(t, files, "orders-0", c, count, valueBytes)
			file, err := files.Open(fmt.Sprintf("orders-0/%020d.log", damaged/perSegment*perSegment), vfs.ReadWrite)
			require.NoError(t, err)
			_, err = file.WriteAt([]byte{0xff}, int64((damaged%perSegment+1)*len(batches[0])-3))
			require.NoError(t, err)

			var reported []int64
			env := NewEnv(EnvOptions{FS: files, Events: Events{DamagedBatch: func(e DamagedBatchEvent) { reported = append(reported, e.Offset) }}})
			l, err := Open(env, "orders-0", Options{Config: c, Clean: true, RecoveryPoint: count})
			require.NoError(t, err)
			reported = nil
			for range 2 {
				for from := range count {
					read, err := l.ReadRaw(int64(from), count, math.MaxInt32)
					end := count
					if from <= damaged {
						end = damaged
					}
					if from == damaged {
						require.ErrorAs(t, err, new(*ChecksumError))
						continue
					}
					require.NoError(t, err)
					require.EqualValues(t, end-1, read.LastOffset)
					require.True(t, bytes.Equal(bytes.Join(batches[from:end], nil), read.Bytes))
				}
			}
			require.Equal(t, []int64{int64(damaged)}, reported)
			require.NoError(t, env.Close())
		}
	}
}

func TestBytesAreVerifiedOnceAndOnlyIfAnotherProcessWroteThem(t *testing.T) {
	const count, valueBytes = 20, 50_000
	files := memfs.New()
	batches := fillAndClose(t, files, "orders-0", Config{}, count, valueBytes)
	var readBytes int64
	env := NewEnv(EnvOptions{FS: faultfs.New(files, func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.OpReadAt {
			readBytes += op.Len
		}
		return faultfs.Fault{}
	})})
	defer func() { require.NoError(t, env.Close()) }()
	l, err := Open(env, "orders-0", Options{Clean: true, RecoveryPoint: count})
	require.NoError(t, err)
	for _, b := range batches {
		_, err = l.Append(b, AppendOptions{})
		require.NoError(t, err)
	}
	cost := func(from, to int64) int64 {
		readBytes = 0
		regions, err := l.ReadRegions(from, to, math.MaxInt32)
		require.NoError(t, err)
		regions.Release()
		return readBytes
	}
	const headers = 8 * windowSize
	require.Less(t, cost(count, 2*count), int64(headers), "the tail")
	require.InDelta(t, 5*valueBytes, cost(15, 2*count), headers)
	require.InDelta(t, 15*valueBytes, cost(0, 15), headers)
	require.Less(t, cost(0, 2*count), int64(headers), "the second time")
}

// BenchmarkFirstRead sends a log from the device to a socket, as the first reader after a start and as a later one.
func BenchmarkFirstRead(b *testing.B) {
	const logBytes = 256 << 20
	for _, valueBytes := range []int{1 << 10, 16 << 10, 512 << 10} {
		dir, count := filepath.Join(b.TempDir(), "orders-0"), logBytes/valueBytes
		fillAndClose(b, vfs.OS(), dir, Config{}, max(count, 1001), valueBytes)
		for _, isFirst := range []bool{true, false} {
			b.Run(fmt.Sprintf("batch=%d/first=%t", valueBytes, isFirst), func(b *testing.B) {
				conn := drainedConn(b)
				b.SetBytes(logBytes)
				for b.Loop() {
					b.StopTimer()
					env := NewEnv(EnvOptions{})
					l, err := Open(env, dir, Options{Clean: true, RecoveryPoint: int64(max(count, 1001))})
					require.NoError(b, err)
					if !isFirst {
						sendLog(b, l, int64(count), conn)
					}
					evictSegment(b, filepath.Join(dir, "00000000000000000000.log"))
					b.StartTimer()
					sendLog(b, l, int64(count), conn)
					b.StopTimer()
					require.NoError(b, env.Close())
					b.StartTimer()
				}
			})
		}
	}
}

func sendLog(b *testing.B, l *Log, end int64, to io.Writer) {
	for offset := int64(0); offset < end; {
		regions, err := l.ReadRegions(offset, end, 1<<20)
		require.NoError(b, err)
		_, err = regions.WriteTo(to)
		require.NoError(b, err)
		offset = regions.LastOffset + 1
		regions.Release()
	}
}

func evictSegment(b *testing.B, name string) {
	file, err := vfs.OS().Open(name, vfs.ReadOnly)
	require.NoError(b, err)
	cache, canEvict := file.(vfs.PageCacher)
	require.True(b, canEvict, "the page cache cannot be emptied here")
	require.NoError(b, cache.Evict(0, math.MaxInt32))
	require.NoError(b, file.Close())
}

// drainedConn returns a loopback connection whose other end discards what it gets.
func drainedConn(b *testing.B) net.Conn {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(b, err)
	other, err := listener.Accept()
	require.NoError(b, err)
	var draining sync.WaitGroup
	draining.Go(func() {
		buf := make([]byte, 256<<10)
		for err := error(nil); err == nil; {
			_, err = other.Read(buf)
		}
	})
	b.Cleanup(func() {
		require.NoError(b, errors.Join(conn.Close(), listener.Close()))
		draining.Wait()
		require.NoError(b, other.Close())
	})
	return conn
}
