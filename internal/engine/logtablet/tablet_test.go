package logtablet_test

import (
	"bytes"
	"context"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet/tablettest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

var schema = arrowtest.Schema("n int64, s string")

type rig struct {
	*tablettest.Fixture
	*logtablet.Tablet
	t   testing.TB
	ctx context.Context
}

// run gives a test an open tablet, in virtual time.
func run(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		f := tablettest.New(t, schema)
		test(t, &rig{f, f.Open(), t, t.Context()})
	})
}

func (r *rig) encode(h arrowbatch.Header, rows int) arrowbatch.Batch {
	b, err := arrowbatch.Encode(h, arrowtest.Rows(r.t, schema, strings.Repeat(`[1,"a"]`, rows)), nil, arrowbatch.None)
	require.NoError(r.t, err)
	return b
}

func (r *rig) batch(writer int64, sequence int32) arrowbatch.Batch {
	return r.encode(arrowbatch.Header{WriterID: writer, Sequence: sequence}, 2)
}

// write appends two rows.
func (r *rig) write(writer int64, sequence int32) logtablet.Appended {
	r.t.Helper()
	appended, err := r.Append(r.ctx, r.batch(writer, sequence))
	require.NoError(r.t, err)
	return appended[0]
}

// fill appends batches of two rows, one second apart, and returns the time of the first.
func (r *rig) fill(batches int) int64 {
	first := r.Clock.Load()
	for range batches {
		r.write(-1, -1)
		r.Clock.Add(1000)
	}
	return first
}

func (r *rig) submit(b arrowbatch.Batch) *logtablet.Pending {
	pending, err := r.Submit(r.ctx, b)
	require.NoError(r.t, err)
	return pending
}

// read returns the base offsets of the batches.
func (r *rig) read(request logtablet.ReadRequest) (bases []int64) {
	r.t.Helper()
	result, err := r.Read(r.ctx, request)
	require.NoError(r.t, err)
	for _, b := range result.Batches {
		bases = append(bases, b.Header().BaseOffset)
	}
	return bases
}

func (r *rig) offsets() [3]int64 { return [3]int64{r.LogStart(), r.HighWatermark(), r.LogEnd()} }

func (r *rig) holdWrites() *faultstore.Gate {
	gate := faultstore.NewGate(faultstore.Writes)
	r.Objects.SetInjector(gate.Inject)
	r.t.Cleanup(gate.Open)
	return gate
}

func (r *rig) crash() {
	r.Start(1)
	r.Tablet = r.Open()
}

func (r *rig) reopen() {
	require.NoError(r.t, r.Close(r.ctx))
	r.Tablet = r.Open()
}

func isDone(p *logtablet.Pending) bool {
	synctest.Wait()
	select {
	case <-p.Done():
		return true
	default:
		return false
	}
}

var all = logtablet.ReadRequest{To: math.MaxInt64, MaxBytes: 1 << 20}

func TestAppendAssignsOffsetTimestampAndEpoch(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(1)
		r.reopen()
		now := r.Clock.Load()
		require.Equal(t, logtablet.Appended{First: 2, Last: 3, Timestamp: now}, r.write(7, 0))
		read, err := r.Read(r.ctx, all)
		require.NoError(t, err)
		require.Equal(t, arrowbatch.Header{BaseOffset: 2, Timestamp: now, LeaderEpoch: 2, Rows: 2, WriterID: 7}, read.Batches[1].Header())

		r.Clock.Add(-5000)
		r.reopen()
		require.Equal(t, now, r.write(-1, -1).Timestamp, "a clock that is behind")
	})
}

func TestOneBadBatchRefusesTheWholeAppend(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		flipped := r.batch(-1, -1)
		flipped[len(flipped)-1]++
		changes, err := arrowbatch.Encode(arrowbatch.Header{}, arrowtest.Rows(t, schema, `[1,"a"]`), []byte{arrowbatch.Insert}, arrowbatch.None)
		require.NoError(t, err)
		for want, bad := range map[string]arrowbatch.Batch{
			"CRC": flipped, "no rows": r.encode(arrowbatch.Header{}, 0), "unknown schema id 1": r.encode(arrowbatch.Header{SchemaID: 1}, 1),
			"change types": changes, "out of order": r.batch(7, 2),
		} {
			_, err := r.Append(r.ctx, r.batch(7, 0), bad)
			require.ErrorContains(t, err, want)
		}
		require.Zero(t, r.LogEnd())
		require.Empty(t, r.Writers())
	})
}

func TestRowsAboveTheHighWatermarkAreVisibleOnlyAtLogEnd(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(1)
		gate := r.holdWrites()
		pending := r.submit(r.batch(-1, -1))
		require.False(t, isDone(pending))
		require.Equal(t, [3]int64{0, 2, 4}, r.offsets())
		require.Equal(t, []int64{0}, r.read(all))
		require.Empty(t, r.read(logtablet.ReadRequest{From: 3, To: 4}))
		require.Equal(t, []int64{0, 2}, r.read(logtablet.ReadRequest{To: 9, MaxBytes: 1 << 20, Isolation: logtablet.LogEnd}))
		gate.Open()
		require.NoError(t, pending.Wait(r.ctx))
		require.Equal(t, []int64{0, 2}, r.read(all))
	})
}

func TestAppendsAreAcknowledgedInSubmissionOrder(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		gate := r.holdWrites()
		first := r.submit(r.batch(-1, -1))
		_, err := gate.Held(r.ctx, 1)
		require.NoError(t, err)
		second := r.submit(r.batch(-1, -1))
		puts, err := gate.Held(r.ctx, 2)
		require.NoError(t, err)
		gate.Release(puts[1])
		require.False(t, isDone(second))
		gate.Open()
		require.True(t, isDone(first) && isDone(second))
	})
}

func TestALoneAppendCostsOneRequest(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		synctest.Wait()
		before := r.Objects.Calls()
		r.fill(20)
		require.Equal(t, 20, r.Objects.Calls()-before)
	})
}

func TestReadReturnsWholeBatchesOfTheRange(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(5)
		require.Equal(t, []int64{2, 4, 6}, r.read(logtablet.ReadRequest{From: 3, To: 7, MaxBytes: 1 << 20}))
		require.Equal(t, []int64{2}, r.read(logtablet.ReadRequest{From: 3, To: 7, MaxBytes: 1}))
		require.Empty(t, r.read(logtablet.ReadRequest{From: 10, To: 20}))
		_, err := r.Read(r.ctx, logtablet.ReadRequest{From: 11, To: 20})
		require.ErrorIs(t, err, logtablet.ErrOffsetOutOfRange)
		_, err = r.Read(r.ctx, logtablet.ReadRequest{From: 4, To: 3})
		require.ErrorIs(t, err, logtablet.ErrInvalid)
	})
}

func TestReadRewritesBatchesToTheProjection(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(1)
		read, err := r.Read(r.ctx, logtablet.ReadRequest{To: 2, Projection: func(int16) []int { return []int{1} }})
		require.NoError(t, err)
		rows, err := read.Batches[0].Decode(arrowtest.Schema("s string"))
		require.NoError(t, err)
		require.Equal(t, `["a"] ["a"]`, arrowtest.Text(rows))
	})
}

func TestReadsUseTheLogCacheThenTheStoreThenTheBlockCache(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		storeReads := func() int {
			before := r.Objects.Count(objstore.OpGet, objstore.OpReadRange)
			require.Len(t, r.read(logtablet.ReadRequest{To: 2}), 1)
			synctest.Wait() // a read-ahead counts for the read that started it
			return r.Objects.Count(objstore.OpGet, objstore.OpReadRange) - before
		}
		r.fill(3)
		require.Zero(t, storeReads())
		require.NoError(t, r.Close(r.ctx))
		r.crash()
		require.Positive(t, storeReads())
		require.Zero(t, storeReads())
	})
}

func TestACorruptBatchEndsReadsAndReplayAtItsOffset(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(1)
		s, err := r.Options.Engine.OpenStream(r.ctx, r.Options.Stream, 1)
		require.NoError(t, err)
		_, err = s.Append(r.ctx, 2, r.batch(-1, -1)[:100])
		require.NoError(t, err)
		require.Equal(t, []int64{0}, r.read(all))
		_, err = r.Read(r.ctx, logtablet.ReadRequest{From: 2, To: 4})
		require.ErrorIs(t, err, logtablet.ErrDataLoss)

		r.Start(1)
		r.Options.LeaderEpoch++
		_, err = logtablet.Open(r.ctx, r.Options)
		require.ErrorContains(t, err, "at offset 2")
	})
}

func TestABatchIsVerifiedAgainWhenItComesFromTheStore(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		b := r.encode(arrowbatch.Header{}, 6000)
		require.NoError(t, r.submit(b).Wait(r.ctx))
		require.Len(t, r.read(all), 1)
		b[len(b)/2]++ // in the log cache, from which it is uploaded
		require.NoError(t, r.Close(r.ctx))
		r.crash()
		for range 2 {
			_, err := r.Read(r.ctx, all)
			require.ErrorIs(t, err, logtablet.ErrDataLoss)
		}
	})
}

func TestWaitPastReturnsOnAdvanceTimeoutAndClose(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		results := make(chan any, 1)
		wait := func(offset int64) {
			hw, err := r.WaitPast(r.ctx, offset, time.Minute)
			results <- []any{hw, err}
		}
		go wait(2)
		r.fill(1)
		synctest.Wait()
		require.Empty(t, results, "at the offset is not past it")
		r.fill(1)
		synctest.Wait()
		require.Len(t, results, 1)
		require.Equal(t, []any{int64(4), nil}, <-results)

		wait(4)
		require.Equal(t, []any{int64(4), nil}, <-results)

		go wait(4)
		synctest.Wait()
		require.NoError(t, r.Close(r.ctx))
		require.Equal(t, []any{int64(4), logtablet.ErrClosed}, <-results)
	})
}

func TestTimestampLookupIsABinarySearch(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const batches, log2 = 256, 8
		first := r.fill(batches)
		for i := range int64(batches + 1) { // the last is after the newest batch
			for _, early := range []int64{0, 999} {
				r.Options.Counters.Probes.Store(0)
				offset, err := r.OffsetForTimestamp(r.ctx, first+1000*i-early)
				require.NoError(t, err)
				require.Equal(t, 2*i, offset)
				require.LessOrEqual(t, r.Options.Counters.Probes.Load(), int64(log2+2))
			}
		}
		_, err := r.OffsetForTimestamp(r.ctx, r.Clock.Load()+1)
		require.ErrorIs(t, err, logtablet.ErrInvalidTimestamp)
	})
}

func TestTrimMovesTheLogStartDurably(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(3)
		require.ErrorIs(t, r.Trim(r.ctx, 7), logtablet.ErrOffsetOutOfRange)
		require.NoError(t, r.Trim(r.ctx, 3))
		require.NoError(t, r.Trim(r.ctx, 1))
		r.crash()
		require.Equal(t, [3]int64{3, 6, 6}, r.offsets())
		_, err := r.Read(r.ctx, logtablet.ReadRequest{From: 2, To: 6})
		require.ErrorIs(t, err, logtablet.ErrOffsetOutOfRange)
		require.Equal(t, []int64{2}, r.read(logtablet.ReadRequest{From: 3, To: 4}))
		offset, err := r.OffsetForTimestamp(r.ctx, 0)
		require.NoError(t, err)
		require.EqualValues(t, 3, offset)
	})
}

func TestWALObjectsAreDrainedAndTrimmedObjectsDeleted(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		require.NoError(t, r.submit(r.encode(arrowbatch.Header{}, 1)).Wait(r.ctx)) // the first WAL object of an epoch stays
		r.fill(3)
		holders := func() (keys []string) {
			page, err := r.Objects.List(r.ctx, objstore.ListRequest{})
			require.NoError(t, err)
			for _, object := range page.Objects {
				if data, _ := r.Objects.Get(r.ctx, object.Key); bytes.Contains(data, r.batch(-1, -1)[arrowbatch.HeaderSize:]) {
					keys = append(keys, object.Key)
				}
			}
			return keys
		}
		require.Len(t, holders(), 3)
		<-time.After(time.Hour)
		require.Len(t, holders(), 1, "a data object replaces the WAL objects")
		require.NoError(t, r.Trim(r.ctx, 7))
		<-time.After(3 * time.Hour)
		require.Empty(t, holders())
	})
}

func TestRetentionByAgeAndSize(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.fill(1000)
		size := r.Size()
		r.reopen()
		require.NoError(t, r.Retain(r.ctx, logtablet.Retention{}))
		require.Equal(t, size, r.Size())
		require.NoError(t, r.Retain(r.ctx, logtablet.Retention{Age: 900 * time.Second}))
		require.EqualValues(t, 200, r.LogStart())
		require.NoError(t, r.Retain(r.ctx, logtablet.Retention{Age: time.Hour, Bytes: size / 2}))
		require.InDelta(t, 970, r.LogStart(), 30)
		require.NoError(t, r.Retain(r.ctx, logtablet.Retention{Age: time.Millisecond}))
		require.Equal(t, [3]int64{2000, 2000, 2000}, r.offsets())
		require.Zero(t, r.Size())
	})
}

func TestAnotherNodeOpensAClosedTabletWithoutReplay(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		pending := r.submit(r.batch(7, 0))
		require.NoError(t, r.Close(r.ctx))
		require.NoError(t, r.Close(r.ctx))
		require.NoError(t, pending.Wait(r.ctx))
		_, err := r.Append(r.ctx, r.batch(7, 1))
		require.ErrorIs(t, err, logtablet.ErrClosed)
		r.Start(2)
		r.Tablet = r.Open()
		require.True(t, r.write(7, 0).Duplicate)
		require.Zero(t, r.Options.Counters.ReplayedBytes.Load())
	})
}

func TestDestroyDeletesTheStreamAndTheSnapshot(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.write(7, 0)
		r.reopen()
		r.write(7, 1)
		require.NoError(t, r.Destroy(r.ctx))
		require.NoError(t, r.Destroy(r.ctx))
		require.ErrorIs(t, r.Snapshot(r.ctx), logtablet.ErrClosed)
		_, exists := r.Catalog.View().Stream(r.Options.Stream)
		require.False(t, exists)
		require.Empty(t, r.Options.Store.Keys(""))
	})
}

func TestTimestampLookupWaitsForOlderBatchesInFlight(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		gate := r.holdWrites()
		r.submit(r.batch(7, 0))
		time.AfterFunc(100*time.Millisecond, gate.Open)
		offset, err := r.OffsetForTimestamp(r.ctx, r.Clock.Add(1))
		require.NoError(t, err)
		require.EqualValues(t, 2, offset)
	})
}

// Append submits batches and waits until they are durable.
func (r *rig) Append(ctx context.Context, batches ...arrowbatch.Batch) ([]logtablet.Appended, error) {
	p, err := r.Submit(ctx, batches...)
	if err != nil {
		return nil, err
	}
	return p.Batches, p.Wait(ctx)
}
