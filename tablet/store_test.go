package tablet_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tablet"
	"github.com/tidemark-io/tidemark/vfs"
)

// jitter delays each request or its reply by up to a time.
func jitter(seed uint64, most time.Duration) faultstore.Injector {
	return func(op faultstore.Op) faultstore.Fault {
		random := rand.New(rand.NewPCG(seed, uint64(op.Index)))
		fault := delay(time.Duration(random.Int64N(int64(most))))
		fault.After = random.IntN(2) == 0
		return fault
	}
}

func TestOfSeveralOpensAtOnceOneWins(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(40, 1000)) {
		inBucket(t, func(b bucket) {
			var want []string
			for range 2 { // on a new store, and beside a running owner
				processes, errs := make([]process, 5), make([]error, 5)
				var opens sync.WaitGroup
				for i := range processes {
					link := faultstore.New(b.objects, jitter(seed*5+uint64(i), time.Duration(20+i*int(seed%30))*time.Millisecond))
					opens.Go(func() { processes[i], errs[i] = b.tryOpen(b.Context(), link) })
				}
				opens.Wait()
				var winners []process
				for i, err := range errs {
					if err == nil {
						_, err = processes[i].NewWriterID(b.Context())
					}
					if !errors.Is(err, tablet.ErrFenced) {
						require.NoError(b, err)
						winners = append(winners, processes[i])
					}
				}
				require.Len(b, winners, 1)
				want = append(want, "Athens")
				require.Equal(b, want, b.cities(winners[0].log("log", tripConfig, "Athens")))
			}
		})
	}
}

func TestOpenAppendAndCloseTakeFewRequestsAlsoAfterManyCrashes(t *testing.T) {
	inBucket(t, func(b bucket) {
		run := func() (requests int64) {
			link := faultstore.New(b.objects, faultstore.Always(delay(40*time.Millisecond)))
			trace, began := link.Trace(nil), time.Now()
			p := must(b.tryOpen(b.Context(), link))
			p.log("log", tripConfig, "Athens")
			p.close()
			require.EqualValues(b, link.Calls(), p.Stats().Requests)
			b.Logf("%d requests in %v:\n%s", link.Calls(), time.Since(began), trace)
			return p.Stats().Requests
		}
		first := b.open()
		for i := range 40 { // which leaves many saves of the catalog, and many WAL objects
			first.log(fmt.Sprint("other", i), tripConfig, "Athens")
		}
		first.log("log", tripConfig, "Athens")
		first.close()
		require.LessOrEqual(b, run(), int64(29)) // S3 takes one more, after the PUT that it refuses
		usual := run()
		for range 20 {
			p := b.open()
			p.log("log", tripConfig, "Bergen")
			p.kill()
		}
		run()
		run()
		require.Equal(b, usual, run())
		for range 5 {
			pass(time.Hour)
			require.Less(b, run(), int64(100), "with the overdue compaction")
		}
	})
}

// overwriting is a store without put-if-absent.
type overwriting struct{ objstore.Store }

func (s overwriting) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.Put(ctx, key, data)
}

func TestACopyAtAProviderThatCannotFenceIsRefused(t *testing.T) {
	inBucket(t, func(b bucket) {
		b.open().close()
		_, err := tablet.Open(b.Context(), "", tablet.Options{Objects: overwriting{b.objects}})
		require.ErrorContains(b, err, "lacks put-if-absent")
	})
}

func TestAnAppendAtAnotherOffsetIsRefusedUnlessItIsARetry(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log := p.log("log", tripConfig)
		first := tablet.AppendOptions{Writer: must(p.NewWriterID(b.Context())), At: new(int64(0))}
		must(log.Submit(b.Context(), trip("Athens"), first))
		for _, at := range []int64{-1, 0, 2} {
			_, err := log.Append(b.Context(), trip("Refused"), tablet.AppendOptions{Writer: first.Writer, Sequence: 1, At: &at})
			require.ErrorIs(b, err, tablet.ErrUnexpectedOffset)
		}
		must(log.Append(b.Context(), trip("Bergen"), tablet.AppendOptions{Writer: first.Writer, Sequence: 1, At: new(int64(1))}))
		require.True(b, must(log.Append(b.Context(), trip("Athens"), first)).Duplicate)
		require.Equal(b, []string{"Athens", "Bergen"}, b.cities(log))
	})
}

func TestAtIsRefusedOnlyBecauseOfDurableRows(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		log := p.log("log", tripConfig, "Athens")
		appendAt := func(at int64) error {
			ctx, cancel := context.WithTimeout(b.Context(), 2*time.Second)
			defer cancel()
			_, err := log.Append(ctx, trip("Bergen"), tablet.AppendOptions{At: &at})
			return err
		}
		p.link.SetInjector(faultstore.When(isWALPut, faultstore.Always(delay(5*time.Second))))
		require.ErrorIs(b, appendAt(1), context.DeadlineExceeded)
		require.ErrorIs(b, appendAt(1), context.DeadlineExceeded, "while the first attempt is in flight")
		require.ErrorIs(b, appendAt(0), tablet.ErrUnexpectedOffset)
		pass(2 * time.Second)
		require.ErrorIs(b, appendAt(1), tablet.ErrUnexpectedOffset)
		p.link.SetInjector(nil)
		pass(time.Minute / 4)

		require.Equal(b, ownersCities, b.cities(b.open().log("log", tripConfig, "Cairo")))
		require.ErrorIs(b, appendAt(3), tablet.ErrFenced, "the log does end there")
	})
}

func TestThePreviousVersionOfAProgramSeesItsOwnColumns(t *testing.T) {
	inBucket(t, func(b bucket) {
		before := b.open().log("log", tripConfig, "Athens").Schema()
		b.open().log("log", widerConfig, "Bergen")
		log := b.open().log("log", tripConfig, "Cairo")
		require.True(b, before.Equal(log.Schema()))
		for batch, err := range log.Read(b.Context(), 0, tablet.End, tablet.ReadOptions{}) {
			require.True(b, before.Equal(must(batch, err).Rows.Schema()))
		}
		log = b.open().log("log", tablet.Config{})
		require.Equal(b, 3, log.Schema().NumFields())
		require.Equal(b, ownersCities, b.cities(log))
	})
}

func TestARelativePathSurvivesAChangeOfDirectory(t *testing.T) {
	first := t.TempDir()
	t.Chdir(first)
	store, log := openTablet(t, "tablets", "log")
	reader := must(tablet.OpenReader(t.Context(), "tablets", tablet.ReaderOptions{PollInterval: time.Millisecond}))
	t.Chdir(t.TempDir())
	appendCity(t, log, "Athens")
	require.EqualValues(t, 1, must(must(reader.Tablet(t.Context(), "log")).WaitPast(t.Context(), 0, time.Minute)))
	require.NoError(t, errors.Join(reader.Close(), store.Close(t.Context())))
	require.Positive(t, filesWith(t, filepath.Join(first, "tablets"), "Athens"))
}

func TestCompressedRowsCanBeUsedInSeveralBubbles(t *testing.T) {
	city := strings.Repeat("Athens", 10_000)
	for range 2 {
		inBucket(t, func(b bucket) {
			p := b.open()
			p.log("log", tripConfig, city)
			p.close()
			require.InDelta(b, len(city), p.Stats().BytesWritten, float64(len(city)/2), "only the WAL has it uncompressed")
			p = b.open()
			require.Equal(b, []string{city}, b.cities(p.log("log", tripConfig)))
			require.Positive(b, p.Stats().BytesRead)
		})
	}
}

func TestFailuresInTheBackgroundAreCounted(t *testing.T) {
	inBucket(t, func(b bucket) {
		p := b.open()
		p.log("log", tripConfig, "Athens")
		pass(30 * time.Second)
		require.Zero(b, p.Stats().BackgroundFailures)
		p.link.SetInjector(faultstore.FailFrom(0, objstore.ErrTransient))
		pass(2 * time.Minute)
		require.Positive(b, p.Stats().BackgroundFailures)
	})
}

func liveHeap() int64 {
	var stats runtime.MemStats
	synctest.Wait()
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// noise returns a row that cannot be compressed.
func noise(size int) arrow.RecordBatch {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	builder := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "body", Type: arrow.BinaryTypes.Binary}}, nil))
	builder.Field(0).(*array.BinaryBuilder).Append(value)
	return builder.NewRecordBatch()
}

func TestTheHeapStaysWithinTheMemoryBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget = 64 << 20
		slow := faultstore.New(must(dir.Open(vfs.OS(), t.TempDir())), faultstore.Always(delay(40*time.Millisecond)))
		row := noise(256 << 10)
		before, peak := liveHeap(), int64(0)
		store := must(tablet.Open(t.Context(), "", tablet.Options{Objects: slow, MemoryBytes: budget}))
		log := must(store.Tablet(t.Context(), "log", tablet.Config{Schema: row.Schema()}))
		for i := range sweep.Count(300, 2000) {
			must(log.Submit(t.Context(), row, tablet.AppendOptions{}))
			if i%17 == 0 {
				peak = max(peak, liveHeap()-before)
			}
		}
		for batch, err := range log.Read(t.Context(), 0, tablet.End, tablet.ReadOptions{}) {
			if must(batch, err).Offset%17 == 0 {
				peak = max(peak, liveHeap()-before)
			}
		}
		must(log.Append(t.Context(), noise(budget/4), tablet.AppendOptions{})) // which is larger than any cache
		require.NoError(t, errors.Join(store.Maintain(t.Context()), store.Close(t.Context()), slow.Close()))
		t.Logf("the live heap grew by %d MiB", peak>>20)
		require.Less(t, peak, int64(budget))
	})
}

func TestTheMemoryBudgetHoldsForManyCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget, callers, valueBytes = 64 << 20, 400, 256 << 10
		files := faultstore.New(must(dir.Open(vfs.OS(), t.TempDir())), nil)
		large, small := noise(valueBytes), noise(4<<10)
		before := liveHeap()
		requireWithinBudget := func(what string) {
			t.Helper()
			grown := liveHeap() - before
			t.Logf("%s: %d MiB", what, grown>>20)
			assert.Less(t, grown, int64(budget), what)
		}
		store := must(tablet.Open(t.Context(), "", tablet.Options{Objects: files, MemoryBytes: budget, Logger: discard}))
		log := must(store.Tablet(t.Context(), "log", tablet.Config{Schema: large.Schema()}))

		files.SetInjector(faultstore.Always(delay(time.Second)))
		var running sync.WaitGroup
		pending := make([]*tablet.Pending, callers)
		for i := range callers {
			running.Go(func() {
				must(log.Submit(t.Context(), small, tablet.AppendOptions{}))
				pending[i] = must(log.Submit(t.Context(), large, tablet.AppendOptions{}))
				must(log.Submit(t.Context(), small, tablet.AppendOptions{}))
			})
		}
		requireWithinBudget("appends that wait")
		files.SetInjector(nil)
		running.Wait()
		must(log.Append(t.Context(), small, tablet.AppendOptions{}))
		requireWithinBudget("appends that nobody has waited for")
		runtime.KeepAlive(pending)

		var starts []int64 // of small batches, so that what the readers are given counts little
		for batch, err := range log.Read(t.Context(), 0, tablet.End, tablet.ReadOptions{}) {
			if len(must(must(batch, err).Bytes())[0]) < valueBytes && batch.Offset%4 == 0 {
				starts = append(starts, batch.Offset)
			}
		}
		resume := make(chan struct{})
		for _, from := range starts {
			running.Go(func() {
				for _, err := range log.Read(t.Context(), from, tablet.End, tablet.ReadOptions{}) {
					assert.NoError(t, err)
					<-resume
					break
				}
			})
		}
		requireWithinBudget("reads whose callers are busy")
		close(resume)
		running.Wait()
		require.NoError(t, errors.Join(store.Close(t.Context()), files.Close()))
	})
}

// partCounter notes for each upload in parts whether a driver would get a second buffer.
type partCounter struct {
	objstore.Store
	getsSpare []bool
}

func (s *partCounter) Create(ctx context.Context, key string) (objstore.Upload, error) {
	release, isGranted := objstore.SparePart(ctx)
	if isGranted {
		release()
	}
	s.getsSpare = append(s.getsSpare, isGranted)
	return s.Store.Create(ctx, key)
}

func TestASmallMemoryBudgetUploadsOneSmallPartAtATime(t *testing.T) {
	inBucket(t, func(b bucket) {
		objects, row := &partCounter{Store: b.objects}, noise(6<<20)
		store := must(tablet.Open(b.Context(), "", tablet.Options{Objects: objects, MemoryBytes: 64 << 20}))
		objects.getsSpare = nil // of the probe
		must(must(store.Tablet(b.Context(), "log", tablet.Config{Schema: row.Schema()})).Append(b.Context(), row, tablet.AppendOptions{}))
		require.NoError(b, store.Close(b.Context()))
		require.Equal(b, []bool{false}, objects.getsSpare)
	})
}
