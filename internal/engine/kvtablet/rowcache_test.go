package kvtablet

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTheRowCacheReturnsOnlyNewestValuesAndStaysWithinItsMemory(t *testing.T) {
	const memory = 1 << 20
	cache, random := newRowCache(memory), rand.New(rand.NewPCG(1, 1))
	views, models := []cacheView{cache.newView(), cache.newView()}, []map[string][]byte{{}, {}}
	hits := 0
	for step := range 100_000 {
		tablet, key := random.IntN(2), fmt.Append(nil, random.IntN(5000))
		read := []entry{{key: key}}
		if len(views[tablet].resolve(read, []int32{0}, &arena{}, math.MaxInt)) == 0 {
			hits++
			require.True(t, bytes.Equal(models[tablet][string(key)], read[0].value), "step %d", step)
		}
		var value []byte
		if size := []int{0, 10, 20, 100, 200, maxCachedRow}[random.IntN(6)]; size > 0 {
			value = bytes.Repeat([]byte{byte(step % 128)}, size)
		}
		views[tablet].store([]entry{{key, value}})
		models[tablet][string(key)] = value
	}
	require.Greater(t, hits, 20_000)
	require.LessOrEqual(t, heldBytes(t, cache), memory)
}

// heldBytes also checks the cache's own count.
func heldBytes(t *testing.T, cache *rowCache) (used int) {
	for i := range cache.shards {
		s := &cache.shards[i]
		for _, g := range []*generation{&s.young, &s.old} {
			used += slotBytes * len(g.slots)
			for _, page := range g.pages {
				used += cap(page)
			}
		}
	}
	require.EqualValues(t, used, cache.allocated.Load())
	return used
}

func TestKeysWithOneHashNeverGetAnOlderOrForeignValue(t *testing.T) {
	shard, random := &newRowCache(64 << 10).shards[0], rand.New(rand.NewPCG(2, 2))
	model, hits := map[byte][]byte{}, 0
	for step := range 20_000 {
		key := byte(random.IntN(24))
		hash := math.MaxUint32 - uint32(key/2) // probing wraps around
		if row := shard.find(hash, []byte{key}); row != nil {
			hits++
			require.Equal(t, model[key], row.value())
		}
		model[key] = nil
		if random.IntN(5) > 0 {
			model[key] = bytes.Repeat(fmt.Append(nil, step), 1+random.IntN(4))
		}
		shard.put(hash, []byte{key}, model[key])
	}
	require.Greater(t, hits, 5000)
}

func TestTheBlockCacheGivesWayToCachedRowsUnlessTablesAreLarge(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	env := r.options.Env
	env.minBlockBytes = 32 << 20
	env.buffered.Store(60 << 20)
	env.filterBytes.Store(4 << 20)
	reservedMiB := func(rows, snapshots int64) int64 {
		env.rows.allocated.Store(rows << 20)
		env.snapshotBytes.Store(snapshots << 20)
		env.fitBlockCache()
		return env.reserved.bytes.Load()>>20 - 64 // beyond the buffers and filters
	}
	require.EqualValues(t, 50, reservedMiB(50, 20))
	require.EqualValues(t, 256-64-32, reservedMiB(192, 20))
	require.EqualValues(t, 256-64-100, reservedMiB(192, 200))
	require.Zero(t, reservedMiB(192, 1000))
}

func TestLookupsSeeWholeWritesWhetherOrNotTheirRowsAreCached(t *testing.T) {
	r := newRig(t, "", protocol.Options{}).withTinyBuffers()
	keys, large := r.batch("k", `[1] [2] [3]`).Rows, bytes.Repeat([]byte("x"), maxCachedRow)
	write := func(n int) { r.upsert("k n s", fmt.Sprintf(`[1,%d,null] [2,%[1]d,%q] [3,%[1]d,null]`, n, large)) }
	write(0)
	const last = 100
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for n := range last {
			write(n + 1)
			r.rows.cached.store([]entry{{key: []byte("\x80\x00\x00\x00\x00\x00\x00\x03")}}) // evicts row 3, which a lookup caches again
		}
	})
	for seen := int64(0); seen < last; {
		found, err := r.Lookup(keys, MaxResultBytes)
		require.NoError(t, err)
		n := found.Column(1).(*array.Int64).Values()
		require.Equal(t, []int64{n[0], n[0], n[0]}, n)
		require.GreaterOrEqual(t, n[0], seen)
		seen = n[0]
	}
}

func TestARowThatWasReadBeforeAWriteIsNotCachedAfterIt(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k n", `[1,1]`)
	key := r.batch("k", `[1]`).Rows
	read, _ := distinctKeys(key, []string{"k"})
	require.NoError(t, r.rows.flush(t.Context()))
	_, active, err := r.rows.readStored(read, []int32{0}, MaxResultBytes)
	require.NoError(t, err)
	r.upsert("k n", `[1,2]`)
	require.NoError(t, r.rows.flush(t.Context()))
	r.rows.cacheRead(read, []int32{0}, active)
	found, err := r.Lookup(key, MaxResultBytes)
	require.NoError(t, err)
	require.Equal(t, []int64{2}, found.Column(1).(*array.Int64).Values())
}
