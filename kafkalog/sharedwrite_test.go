package kafkalog

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

var writesRecords = faultfs.Matching(faultfs.OpWriteAt, "*.log")

// appendTogether makes the appends of some batches join one group, in order. It counts those that have returned.
func appendTogether(l *Log, returned *atomic.Int32, batches ...batch.Batch) []GroupItem {
	joined := func() int {
		l.sharing.mu.Lock()
		defer l.sharing.mu.Unlock()
		if l.sharing.open == nil {
			return 0
		}
		return len(l.sharing.open.items)
	}
	results := make([]GroupItem, len(batches))
	var all sync.WaitGroup
	l.mu.Lock()
	for i, b := range batches {
		all.Go(func() {
			results[i].Result, results[i].Err = l.Append(b, AppendOptions{LeaderEpoch: -1})
			returned.Add(1)
		})
		for joined() <= i {
			runtime.Gosched()
		}
	}
	l.mu.Unlock()
	all.Wait()
	return results
}

func TestAppendsThatShareAWriteReturnAfterItWithTheirOwnResults(t *testing.T) {
	base := memfs.New()
	fsys := faultfs.New(base, nil)
	c := DefaultConfig()
	c.FlushOnAppend = true
	l := newBenchOn(t, fsys).open(Options{Config: c})
	var returned, writes, early atomic.Int32
	fsys.SetInjector(faultfs.When(writesRecords, faultfs.Always(faultfs.Fault{Hook: func() {
		writes.Add(1)
		for range 100 { // a chance for an append that does not wait
			runtime.Gosched()
		}
		early.Add(returned.Load())
	}})))
	twice := data{records: 2}.build(t) // the same memory in two calls
	results := appendTogether(l, &returned, twice, twice, twice[:30], data{producer: 7}.build(t), data{producer: 7, sequence: 5}.build(t))

	require.EqualValues(t, 1, writes.Load())
	require.Zero(t, early.Load())
	require.ErrorIs(t, results[2].Err, ErrInvalidBatch)
	require.ErrorIs(t, results[4].Err, ErrOutOfOrderSequence)
	for i, offset := range map[int]int64{0: 0, 1: 2, 3: 4} {
		require.NoError(t, results[i].Err)
		require.Equal(t, offset, results[i].Result.BaseOffset)
	}
	afterPowerCut := newBenchOn(t, base.Crash(memfs.CrashOptions{})).open(Options{Config: c})
	require.Equal(t, []int64{0, 2, 4}, baseOffsets(t, allBytes(t, afterPowerCut)))
}

func TestAFailedSharedWriteFailsAllItsAppendsAndLeavesNone(t *testing.T) {
	fsys := faultfs.New(memfs.New(), nil)
	b := newBenchOn(t, fsys)
	l := b.open(Options{})
	fill(t, l, 1)
	batches := []batch.Batch{data{}.build(t), data{producer: 7}.build(t), data{producer: 7, sequence: 1}.build(t)}
	fsys.SetInjector(faultfs.When(writesRecords, faultfs.Always(faultfs.Fault{Err: syscall.ENOSPC, Short: int64(len(batches[0]) + 9)})))
	for _, each := range appendTogether(l, new(atomic.Int32), batches...) {
		require.ErrorIs(t, each.Err, syscall.ENOSPC)
	}
	require.EqualValues(t, 2, l.LogEnd())

	fsys.SetInjector(nil)
	for _, each := range appendTogether(l, new(atomic.Int32), batches...) {
		require.NoError(t, each.Err)
		require.False(t, each.Result.Duplicate)
	}
	require.Equal(t, []int64{0, 2, 3, 4}, baseOffsets(t, allBytes(t, b.reopen(l, Options{}))))
}

func TestEveryConcurrentAppendThatWasSyncedSurvivesFaultsAndAPowerCut(t *testing.T) {
	for seed := range sweep.Seeds(t, sweep.Count(10, 200)) {
		base := memfs.New()
		fsys := faultfs.New(base, nil)
		l := makeBench(t, fsys).open(Options{Config: smallSegments()})
		fsys.SetInjector(faultfs.When(writesRecords, func(faultfs.Op) faultfs.Fault {
			fault := faultfs.Fault{Hook: runtime.Gosched}
			if rand.IntN(8) == 0 {
				fault.Err, fault.Short = syscall.ENOSPC, rand.Int64N(61)
			}
			return fault
		}))
		var synced, refused sync.Map // by the timestamp that names a batch
		var all sync.WaitGroup
		for writer := range 8 {
			all.Go(func() {
				for i := range 12 {
					name := epochMs + int64(100*writer+i)
					appended, err := l.AppendVerbatim(data{ts: name}.build(t), AppendOptions{})
					if err != nil {
						refused.Store(name, true)
					} else if i%3 == 0 && l.Sync() == nil {
						synced.Store(name, appended.BaseOffset)
					}
				}
			})
		}
		all.Wait()
		left := base.Crash(memfs.CrashOptions{Seed: seed})
		require.NoError(t, l.env.Close())
		for r, err := range newBenchOn(t, left).open(Options{}).ReadRecords(t.Context(), 0, End, ReadOptions{}) {
			require.NoError(t, err)
			_, wasRefused := refused.Load(r.Timestamp)
			require.False(t, wasRefused)
			synced.CompareAndDelete(r.Timestamp, r.Offset)
		}
		for name, offset := range synced.Range {
			require.Fail(t, "a synced batch is lost", "%d at offset %d", name, offset)
		}
	}
}
