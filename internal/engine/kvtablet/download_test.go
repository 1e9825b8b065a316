package kvtablet

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/scratchfs"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	requestTime  = 40 * time.Millisecond
	wideRowBytes = 1000
)

// distant delays all requests. The writes of an upload are none.
func distant(op faultstore.Op) faultstore.Fault {
	if op.Kind == objstore.OpWrite {
		return faultstore.Fault{}
	}
	return faultstore.Fault{Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, requestTime) }}
}

// wideText depends only on its arguments, and does not compress.
func wideText(k, n int64) []byte {
	random, text := rand.NewPCG(uint64(k), uint64(n)), make([]byte, 0, wideRowBytes)
	for len(text) < wideRowBytes {
		text = binary.LittleEndian.AppendUint64(text, random.Uint64()&0x7f7f7f7f7f7f7f7f)
	}
	return text
}

// wideWrite sets n for every step-th key from first to before end.
func wideWrite(first, end, step, n int64) Write {
	b := array.NewRecordBuilder(memory.DefaultAllocator, version.Schema)
	for k := first; k < end; k += step {
		b.Field(0).(*array.Int64Builder).Append(k)
		b.Field(1).(*array.Int64Builder).Append(n)
		b.Field(2).(*array.StringBuilder).BinaryBuilder.Append(wideText(k, n))
	}
	return Write{Rows: b.NewRecordBatch(), Columns: version, WriterID: -1, Sequence: -1}
}

// wideRig has a snapshot with files of several chunks, under three that overlap them all.
type wideRig struct {
	*rig
	store *faultstore.Store
	model []int64 // n by key
}

func runWide(t *testing.T, keys int64, test func(*testing.T, *wideRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &wideRig{rig: newRig(t, t.TempDir(), protocol.Options{}), model: make([]int64, keys)}
		r.store = faultstore.New(r.options.Objects, nil)
		r.options.Objects = r.store
		r.options.Env.minBackgroundBytes, r.options.Env.minIngestBytes = 1, 0
		require.NoError(t, r.reopen())
		const fileKeys = 4000
		for first := int64(0); first < keys; first += fileKeys {
			r.set(first, first+fileKeys, 1, 0)
		}
		for n := range int64(3) {
			r.set(n, keys, 100, n+1)
		}
		require.NoError(t, r.Snapshot(t.Context()))
		test(t, r)
	})
}

func (r *wideRig) set(first, end, step, n int64) {
	require.NoError(r.t, r.submit(wideWrite(first, end, step, n)).Wait(r.t.Context()))
	require.NoError(r.t, r.rows.flush(r.t.Context()))
	for k := first; k < end; k += step {
		r.model[k] = n
	}
}

// pauseDownloads leaves only the requests of reads.
func (r *rig) pauseDownloads() (resume func()) {
	bulk := r.options.Env.bulkReads
	require.NoError(r.t, bulk.Acquire(r.t.Context(), bulk.Capacity()))
	return func() { bulk.Release(bulk.Capacity()) }
}

func (r *wideRig) requireRows(rows Rows, first int64) {
	for i := range int(rows.NumRows()) {
		k := first + int64(i)
		if rows.Column(2).(*array.String).Value(i) != string(wideText(k, r.model[k])) {
			r.t.Fatalf("key %d has a wrong row", k)
		}
	}
}

// checkLookup fails the test for a wrong answer, and returns an error in place of one.
func (r *wideRig) checkLookup(k int) error {
	rows, err := r.Lookup(r.batch("k", fmt.Sprintf("[%d]", k)).Rows, MaxResultBytes)
	if err == nil {
		require.EqualValues(r.t, 1, rows.NumRows())
		r.requireRows(rows, int64(k))
	}
	return err
}

// checkScan is checkLookup for all rows.
func (r *wideRig) checkScan() error {
	scan, err := r.Scan()
	if err != nil {
		return err
	}
	defer scan.Close()
	var read int64
	for !scan.Done() {
		rows, err := scan.Next(500)
		if err != nil {
			return err
		}
		r.requireRows(rows, read)
		read += rows.NumRows()
	}
	require.Len(r.t, r.model, int(read))
	return nil
}

func (r *wideRig) largeFile() file {
	return r.snapshots.files[slices.IndexFunc(r.snapshots.files, func(f file) bool { return f.Size > chunkBytes })]
}

func TestTheFirstAnswersNeedAsFewRequestsOnALargeTableAsOnASmallOne(t *testing.T) {
	for _, keys := range []int64{4000, int64(sweep.Count(40_000, 100_000))} {
		runWide(t, keys, func(t *testing.T, r *wideRig) {
			resume := r.pauseDownloads()
			r.store.SetInjector(distant)
			requests, began := r.store.Calls(), time.Now()
			require.NoError(t, r.reopen())
			require.NoError(t, r.checkLookup(1050))
			written := r.submit(wideWrite(1051, 1052, 1, 0))
			require.EqualValues(t, 1, written.Last-written.First, "an update, not an insert")
			t.Logf("%d keys: %d requests, %d bytes", keys, r.store.Calls()-requests, r.counters.RestoredBytes.Load())
			require.Equal(t, 3*requestTime, time.Since(began), "the list, the ends of the files, and the row")
			require.LessOrEqual(t, r.store.Calls()-requests, 8) // two are for Pebble's statistics
			require.Less(t, r.counters.RestoredBytes.Load(), int64(8*chunkBytes))

			gate := faultstore.NewGate(func(faultstore.Op) bool { return true })
			r.store.SetInjector(gate.Inject)
			requests = r.store.Calls()
			resume()
			<-time.After(slowStartTime)
			require.LessOrEqual(t, r.store.Calls()-requests, slowStartRequests+1)
			r.store.SetInjector(distant)
			began = time.Now()
			gate.Open()
			require.NoError(t, r.local.awaitDownload(t.Context()))
			require.LessOrEqual(t, time.Since(began), 2*requestTime)
			require.Equal(t, totalBytes(r.snapshots.files), r.counters.RestoredBytes.Load(), "no byte is read twice")
			r.store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrTransient}))
			require.NoError(t, r.checkScan())
		})
	}
}

func TestReadsOfADamagedFileAreRightOrFailAndTheNextOpenFindsTheDamage(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
		random, key := rand.New(rand.NewPCG(sweep.Seed(t), 3)), r.o.objectKey(r.largeFile())
		sound, err := r.store.Get(t.Context(), key)
		require.NoError(t, err)
		for round := range sweep.Count(8, 200) {
			damaged := slices.Clone(sound)
			within := []int{len(sound), 50, len(sound), 20_000}[round%4] // the footer, the index, or anything
			damaged[len(damaged)-1-random.IntN(within)] ^= 1 << random.IntN(8)
			if round == 0 {
				damaged = sound[:len(sound)-1]
			}
			require.NoError(t, r.store.Put(t.Context(), key, damaged))
			resume := r.pauseDownloads()
			err := r.reopen()
			for k := 0; err == nil && k < len(r.model) && round%8 < 4; k += 3 {
				err = r.checkLookup(k)
			}
			if err == nil {
				err = r.checkScan()
			}
			require.ErrorIs(t, err, logtablet.ErrFailed)
			require.NotErrorIs(t, err, logtablet.ErrDataLoss)
			resume()
			for range 2 {
				require.ErrorIs(t, r.reopen(), logtablet.ErrDataLoss)
			}
			require.NoError(t, r.store.Put(t.Context(), key, sound))
			require.NoError(t, r.reopen())
			r.close()
		}
	})
}

func TestTheChangelogIsNotTrimmedBeforeTheSnapshotIsVerified(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		key := r.o.objectKey(r.largeFile())
		data, err := r.store.Get(t.Context(), key)
		require.NoError(t, err)
		data[0] ^= 1
		require.NoError(t, r.store.Put(t.Context(), key, data))
		r.store.SetInjector(distant)
		require.NoError(t, r.reopen())
		require.ErrorIs(t, r.Trim(t.Context(), 1), logtablet.ErrFailed)
		require.NoError(t, r.reopen())
		require.NoError(t, r.checkScan())
	})
}

func TestReadsDuringADownloadOutlastFailedAndHungRequestsButNotAnOutage(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		r.pauseDownloads()
		require.NoError(t, r.reopen())
		synctest.Wait()
		faults := []faultstore.Fault{{}, {Err: objstore.ErrThrottled}, {Hook: func(ctx context.Context) { <-ctx.Done() }, Err: context.DeadlineExceeded}}
		r.store.SetInjector(func(op faultstore.Op) faultstore.Fault { return faults[op.Index%len(faults)] })
		require.NoError(t, r.checkScan())

		for _, read := range []func() error{r.checkScan, func() error { return r.checkLookup(1050) }, func() error { return r.rows.compactAll(t.Context()) }} {
			r.store.SetInjector(nil)
			require.NoError(t, r.reopen(), "an outage is no reason to wait for all files")
			synctest.Wait()
			r.store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrTransient}))
			require.ErrorIs(t, read(), logtablet.ErrFailed)
		}
	})
}

func TestClosingEndsTheReadsThatWaitForTheStore(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		gate := faultstore.NewGate(func(op faultstore.Op) bool { return strings.HasSuffix(op.Key, ".sst") })
		r.store.SetInjector(gate.Inject)
		require.NoError(t, r.reopen())
		read := make(chan error)
		go func() { read <- r.checkLookup(7) }()
		synctest.Wait()
		r.close()
		require.ErrorIs(t, <-read, logtablet.ErrClosed)
		urgent, _ := r.options.Env.urgentReads.Used()
		bulk, _ := r.options.Env.bulkReads.Used()
		require.Zero(t, urgent+bulk)
	})
}

func TestSnapshotsDuringADownloadAreWholeAndAPurgeWaitsForIt(t *testing.T) {
	runWide(t, 8000, func(t *testing.T, r *wideRig) {
		require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
		resume, restored := r.pauseDownloads(), r.tableObjects()
		for n := range int64(2) { // a second failover
			require.NoError(t, r.reopen())
			r.set(7999, 8000, 1, 5+n)
			require.NoError(t, r.Snapshot(t.Context()))
			require.Empty(t, r.verify())
		}
		require.NoError(t, r.rows.compactAll(t.Context()))
		require.NoError(t, r.Snapshot(t.Context()))
		require.Subset(t, r.tableObjects(), restored)

		erased := make(chan error, 1)
		go func() {
			_, err := r.Erase(t.Context())
			erased <- err
		}()
		synctest.Wait()
		require.Empty(t, erased)
		resume()
		require.NoError(t, <-erased)
		r.requireOnlyTheSnapshotIsStored()
		for _, f := range r.local.download.files {
			require.NoFileExists(t, r.local.localPath(f.file))
			require.NoFileExists(t, r.local.keptPath(f.file))
		}
		require.NoError(t, r.reopen())
		require.NoError(t, r.checkScan())
	})
}

func TestAFormerLeaderWhoseFilesWereDeletedReportsNoLoss(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		gate := faultstore.NewGate(func(op faultstore.Op) bool { return strings.HasSuffix(op.Key, ".sst") })
		r.options.Objects = faultstore.New(r.store, gate.Inject)
		require.NoError(t, r.reopen())
		former := r.Tablet
		r.fixture.Start(1)
		r.Tablet, r.options.Name, r.options.Log, r.options.Objects = nil, "1", r.fixture.Open(), r.store
		require.NoError(t, r.reopen())
		r.trimAndPurge()
		gate.Open()
		<-former.Done()
		require.NotErrorIs(t, former.Err(), logtablet.ErrDataLoss)
		require.NoError(t, former.Close())
		_, isSuspect := r.options.Env.suspects.Load("0")
		require.False(t, isSuspect)
		require.NoError(t, r.checkScan())
	})
}

func TestKeptFilesAreVerifiedWhenAReadNeedsThem(t *testing.T) {
	runWide(t, 8000, func(t *testing.T, r *wideRig) {
		reopenWithFiles := func() {
			require.NoError(t, r.Close())
			r.Tablet = nil
			require.NoError(t, r.reopen())
		}
		resume := r.pauseDownloads()
		r.store.SetInjector(distant)
		reopenWithFiles()
		require.NoError(t, r.checkScan())
		require.Less(t, r.counters.RestoredBytes.Load(), int64(16<<10))

		kept, err := vfs.Default.OpenReadWrite(r.local.keptPath(r.largeFile()), vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		_, err = kept.WriteAt(make([]byte, 4096), 0)
		require.NoError(t, err)
		require.NoError(t, kept.Close())
		reopenWithFiles()
		require.ErrorIs(t, r.checkLookup(2050), logtablet.ErrFailed)
		resume()
		reopenWithFiles()
		require.NoError(t, r.checkScan())
	})
}

func TestFilesOfAnEarlierReleaseAreReadWholeUntilTheNextSnapshot(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		r.trimAndPurge()
		r.storeManifestOfRelease070()
		resume := r.pauseDownloads()
		require.NoError(t, r.reopen())
		require.Zero(t, r.largeFile().TailCRC)
		require.NoError(t, r.checkLookup(7))
		require.Greater(t, r.counters.RestoredBytes.Load(), r.largeFile().Size)
		resume()
		r.set(0, 1, 1, 9)
		require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
		require.NoError(t, r.reopen())
		require.NotZero(t, r.largeFile().TailCRC)
		require.NoError(t, r.checkScan())
	})
}

func TestADiskThatFillsDuringADownloadKeepsTheTabletFromOpeningAgain(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		r.close()
		var isFull atomic.Bool
		r.options.Env.fs = scratchfs.New(errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWriteAt && op.Offset == 0 && isFull.Load() {
				return syscall.ENOSPC
			}
			return nil
		})))
		isFull.Store(true)
		r.store.SetInjector(distant)
		require.NoError(t, r.reopen())
		require.ErrorIs(t, r.local.awaitDownload(t.Context()), logtablet.ErrFailed)
		require.ErrorIs(t, r.reopen(), syscall.ENOSPC)
		isFull.Store(false)
		require.NoError(t, r.reopen())
		require.NoError(t, r.checkScan())
	})
}
