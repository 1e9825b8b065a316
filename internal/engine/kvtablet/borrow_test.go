package kvtablet

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/base/memwatch"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// cachedOf returns how many of the rows a view has, and checks their values.
func cachedOf(t *testing.T, view cacheView, rows []entry) (hits int) {
	read := withoutValues(rows)
	view.resolve(read, allIndices(read), &arena{}, math.MaxInt)
	for i, e := range read {
		if e.value != nil {
			hits++
			if !bytes.Equal(rows[i].value, e.value) {
				t.Fatalf("row %d is %x, not %x", i, e.value, rows[i].value)
			}
		}
	}
	return hits
}

func withoutValues(rows []entry) []entry {
	keys := make([]entry, len(rows))
	for i, e := range rows {
		keys[i].key = e.key
	}
	return keys
}

func numberedValue(n, padding int) []byte {
	return binary.BigEndian.AppendUint32(make([]byte, 2+padding), uint32(n))
}

func numberedRows(count int) []entry {
	rows := make([]entry, count)
	for i := range rows {
		rows[i] = entry{key: numberKey(i), value: numberedValue(i, 40)}
	}
	return rows
}

func TestAResizedRowCacheReturnsOnlyNewestValuesAndFitsItsSize(t *testing.T) {
	const share = 128 << 10
	for _, padding := range []int{2, 200} { // the slots fill first, or the pages
		cache, random := newRowCache(share), rand.New(rand.NewPCG(3, 3))
		view, rows, hits := cache.newView(), numberedRows(10_000), 0
		for step := range 100 {
			written := rows[random.IntN(7000):][:3000]
			for i := range written {
				written[i].value = nil
				if random.IntN(10) > 0 {
					written[i].value = numberedValue(step<<16+i, random.IntN(padding))
				}
			}
			view.store(written)
			size := share + random.IntN(8*share)
			cache.resize(int64(size))
			require.LessOrEqual(t, heldBytes(t, cache), size)
			hits += cachedOf(t, view, rows)
		}
		require.Greater(t, hits, 100_000)
	}
}

const lendingLimit = 8 << 20

// lendingRig stands in for the garbage collector's samples.
type lendingRig struct {
	env  *Env
	view cacheView
	// usage is the memory use of the process without the row cache.
	usage memwatch.Usage
}

func newLendingRig(t *testing.T) *lendingRig {
	env, err := NewEnv("", memplan.New(lendingLimit), 0, &Counters{}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, env.Close()) })
	env.stopBorrowing()
	return &lendingRig{env: env, view: env.rows.newView(), usage: memwatch.Usage{Limit: lendingLimit}}
}

// collect returns the borrowed bytes.
func (r *lendingRig) collect() int64 {
	u := r.usage
	u.Needed += uint64(r.env.rows.allocated.Load())
	r.env.borrowIdleMemory(u)
	return r.env.counters.BorrowedBytes.Load()
}

func (r *lendingRig) store(rows []entry) {
	for from := 0; from < len(rows); from += 1000 {
		r.view.store(rows[from:][:1000])
		r.collect()
	}
}

func TestTheRowCacheBorrowsIdleMemoryAndReturnsItUnderPressure(t *testing.T) {
	r, rows := newLendingRig(t), numberedRows(30_000)
	const nearlyAll = 29_990 // two keys may have one hash
	r.store(rows)
	r.store(rows) // the first generation filled before the cache had grown, and was dropped
	require.Greater(t, cachedOf(t, r.view, rows), nearlyAll)
	require.Greater(t, r.collect(), 4*r.env.rows.share)

	r.usage.Needed = lendingLimit / 2
	require.Positive(t, r.collect())
	require.Less(t, heldBytes(t, r.env.rows), lendingLimit/6)
	require.Greater(t, cachedOf(t, r.view, rows), 10_000, "only what is needed is returned")

	r.usage.Needed = lendingLimit * 2 / 3
	require.Zero(t, r.collect())
	require.Greater(t, cachedOf(t, r.view, rows), 2000, "the share stays")

	r.usage.Needed = 0
	r.collect()
	r.store(rows)
	r.store(rows)
	require.Greater(t, cachedOf(t, r.view, rows), nearlyAll)
}

func TestNoMemoryStaysBorrowedForRowsThatAreGone(t *testing.T) {
	r, rows := newLendingRig(t), numberedRows(15_000)
	r.store(rows)
	require.Positive(t, r.collect())
	r.view.store(withoutValues(rows))
	require.Zero(t, r.collect(), "deleted")

	r.store(rows)
	require.Positive(t, r.collect())
	r.view.close()
	require.Zero(t, r.collect(), "closed")
}

func TestNothingIsBorrowedUnlessTheRuntimeHasALimit(t *testing.T) {
	r := newLendingRig(t)
	r.usage.Limit = 0
	r.store(numberedRows(15_000))
	require.LessOrEqual(t, int64(heldBytes(t, r.env.rows)), r.env.rows.share)
}

func TestFullBuffersBorrowIdleMemoryAndReturnItWithoutAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		env := r.options.Env
		env.stopBorrowing()
		env.plan = memplan.New(lendingLimit)
		env.maxBufferBytes = 2 * bufferPageBytes
		require.NoError(t, r.reopen())
		keys := 0
		write := func(rows int) {
			var text strings.Builder
			for range rows {
				keys++
				fmt.Fprintf(&text, `[%d,"%0100d"]`, keys, keys)
			}
			r.upsert("k s", text.String())
			synctest.Wait()
		}
		collect := func(othersNeed int64) int64 {
			needed := othersNeed + env.rows.allocated.Load() - env.rows.share + env.bufferedOnLoan.Load()
			env.borrowIdleMemory(memwatch.Usage{Limit: lendingLimit, Needed: uint64(needed)})
			synctest.Wait()
			return env.bufferedOnLoan.Load()
		}
		const little, much = lendingLimit / 8, lendingLimit * 2 / 3
		env.rows.share = 0
		env.rows.openBytes.Add(lendingLimit) // more than a loan holds

		write(10)
		collect(little)
		require.Zero(t, r.rows.bufferLoan.Load(), "it has not filled a buffer")
		write(2000)
		collect(little)
		write(4000)
		require.Greater(t, collect(little), env.maxBufferBytes)
		require.Greater(t, r.counters.BorrowedBytes.Load(), env.maxBufferBytes)
		require.LessOrEqual(t, env.buffered.Load(), env.maxBufferBytes, "a loan does not shrink the block cache")

		require.Zero(t, collect(much))
		require.Zero(t, env.buffered.Load())
		require.Len(t, strings.Fields(r.current()), keys)

		env.rows.openBytes.Store(lendingLimit / 4)
		collect(little)
		require.Zero(t, r.rows.bufferLoan.Load(), "rows that fit the row cache come first")
	})
}
