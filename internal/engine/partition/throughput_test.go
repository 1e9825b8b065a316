package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// bareSyncBytes is how much a bare disk gets for each sync.
const bareSyncBytes = 8 << 20

// randomBatch returns a batch of about size bytes, in records of 1 KiB.
func randomBatch(t testing.TB, size int) batch.Batch {
	builder := batch.NewBuilder(batch.BuilderOptions{})
	value := make([]byte, 1024)
	random := rand.NewChaCha8([32]byte{})
	for range size / len(value) {
		_, _ = random.Read(value) // never fails
		builder.Add(time.Now().UnixMilli(), nil, value)
	}
	built, err := builder.Build()
	require.NoError(t, err)
	return built
}

// producedRate appends a batch count times as an idempotent producer would, with five in flight, each of which takes transfer to
// arrive. It returns the bytes a second that were acknowledged.
func producedRate(t testing.TB, l *Log, records batch.Batch, count int, transfer time.Duration) float64 {
	const inFlight = 5
	header := bytes.Clone(records[:batch.HeaderSize])
	began := time.Now()
	var appends []*Append
	for i := range count {
		if i >= inFlight {
			require.NoError(t, appends[i-inFlight].Wait(t.Context()))
		}
		<-time.After(transfer)
		a, err := l.Append(t.Context(), records, AppendOptions{Acks: -1, AnySize: true})
		require.NoError(t, err)
		copy(records, header) // which the log has stamped
		appends = append(appends, a)
	}
	require.NoError(t, appends[count-1].Wait(t.Context()))
	return float64(count*len(records)) / time.Since(began).Seconds()
}

// bareRate writes and syncs a new file in count steps, and returns the bytes a second.
func bareRate(t testing.TB, fs vfs.FS, name string, count int) float64 {
	block := make([]byte, bareSyncBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(block) // never fails
	file, err := fs.Open(name, vfs.CreateNew)
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	began := time.Now()
	for i := range int64(count) {
		_, err := file.WriteAt(block, i*bareSyncBytes)
		require.NoError(t, err)
		require.NoError(t, file.Sync())
	}
	return float64(count*bareSyncBytes) / time.Since(began).Seconds()
}

// BenchmarkOnePartitionBesideTheDisk writes 128 MiB by turns to a plain file and to one log, both through the page cache and with
// syncs. No network is involved. Set TMPDIR to the disk in question.
func BenchmarkOnePartitionBesideTheDisk(b *testing.B) {
	const total = 128 << 20
	for _, size := range []int{256 << 10, 1 << 20, 4 << 20} {
		b.Run(fmt.Sprintf("batch=%dKiB", size>>10), func(b *testing.B) {
			logs, closeAll := benchLogs(b, "group", 1)
			defer closeAll()
			records := randomBatch(b, size)
			var bare, produced float64
			for b.Loop() {
				bare += bareRate(b, vfs.OS(), filepath.Join(b.TempDir(), "bare"), total/bareSyncBytes)
				produced += producedRate(b, logs[0], records, total/size, 0)
			}
			b.ReportMetric(bare/1e6/float64(b.N), "disk-MB/s")
			b.ReportMetric(produced/1e6/float64(b.N), "log-MB/s")
			b.ReportMetric(100*produced/bare, "%-of-disk")
		})
	}
}

// slowDisk gives each segment file the timing of a disk that writes at a limited rate, in the order of the requests.
type slowDisk struct {
	vfs.FS
	perByte     time.Duration
	flush       time.Duration // what a sync takes once its bytes are written
	flushBlocks bool          // a flush waits for all queued writes, and later ones wait for it
}

func (d slowDisk) Open(name string, mode vfs.Mode) (vfs.File, error) {
	file, err := d.FS.Open(name, mode)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return file, err
	}
	return &slowFile{File: file, disk: d}, nil
}

func (slowDisk) KeepsReservations(string) bool { return true }

type slowFile struct {
	vfs.File
	disk slowDisk

	mu     sync.Mutex
	queued int64     // the position up to which the disk was asked to write
	idleAt time.Time // when it will have done all that it was asked to
}

// queue asks the disk to write the file up to a position and then to pause. It returns the time until that is done.
func (f *slowFile) queue(end int64, pause time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	end = max(end, f.queued)
	wait := max(time.Until(f.idleAt), 0) + time.Duration(end-f.queued)*f.disk.perByte + pause
	f.queued = end
	f.idleAt = time.Now().Add(wait)
	return wait
}

func (*slowFile) Preallocate(_, _ int64) error { return nil }

func (f *slowFile) WriteBack(off, n int64) error {
	f.queue(off+n, 0)
	return nil
}

func (f *slowFile) Sync() error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	<-time.After(f.queue(info.Size(), 0))
	flush := f.disk.flush
	if f.disk.flushBlocks {
		flush = f.queue(0, flush)
	}
	<-time.After(flush)
	return f.File.Sync()
}

// The disks take about 300 MB/s on a simulated clock. Five batches share two syncs, so where a slow flush blocks writes, only
// larger batches reach the disk's rate.
func TestOneProducerKeepsASlowDiskBusy(t *testing.T) {
	for _, c := range []struct {
		name       string
		disk       slowDisk
		batchBytes int
		share      float64
	}{
		{"writes overlap a flush", slowDisk{flush: 4 * time.Millisecond}, 1 << 20, 0.95},
		{"a quick flush blocks writes", slowDisk{flush: time.Millisecond, flushBlocks: true}, 1 << 20, 0.80},
		{"a slow flush blocks writes", slowDisk{flush: 4 * time.Millisecond, flushBlocks: true}, 1 << 20, 0.65},
		{"a slow flush blocks large writes", slowDisk{flush: 4 * time.Millisecond, flushBlocks: true}, 4 << 20, 0.85},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDisk(t)
				require.NoError(t, d.env.Close())
				c.disk.FS = d.mem
				c.disk.perByte = 3 * time.Nanosecond
				d.env = kafkalog.NewEnv(kafkalog.EnvOptions{FS: c.disk, TailBytes: 64 << 20})
				defer func() {
					<-time.After(time.Second) // the clock would stand still while stop waits for the lock of a sync
					require.NoError(t, d.stop())
				}()
				l := d.open(0)
				put(t, l, "creates the segment")
				bare := bareRate(t, c.disk, "bare.log", 1)
				transfer := time.Duration(c.batchBytes) * 2 * time.Nanosecond // 500 MB/s
				produced := producedRate(t, l, randomBatch(t, c.batchBytes), 30, transfer)
				t.Logf("%.0f of %.0f MB/s: %.0f%%", produced/1e6, bare/1e6, 100*produced/bare)
				assert.GreaterOrEqual(t, produced/bare, c.share)
			})
		})
	}
}
