package cache

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// blocksTest is a block cache over one object, whose units do not lie side by side.
type blocksTest struct {
	*BlockCache
	t     *testing.T
	store *faultstore.Store
}

func runBlocks(t *testing.T, capacity int64, test func(t *testing.T, c *blocksTest)) {
	synctest.Test(t, func(t *testing.T) {
		c := &blocksTest{t: t, store: faultstore.New(mem.New(), nil)}
		var object []byte
		for i := range int64(10) {
			object = append(format.AppendBlock(object, []format.Record{{Stream: 1, Epoch: 4, Base: i * 10, Count: 10, Payload: make([]byte, 100)}}), 0)
		}
		require.NoError(t, c.store.Put(t.Context(), "object", object))
		var running sync.WaitGroup
		keyOf := func(catalog.ObjectID) string { return "object" }
		c.BlockCache = NewBlockCache(t.Context(), &running, c.store, keyOf, capacity)
		test(t, c)
		running.Wait()
	})
}

const blocksTestUnit = format.BlockHeaderSize + format.RecordHeaderSize + 100 // bytes of an object

func (c *blocksTest) source(i int64) UnitSource {
	return UnitSource{1, format.IndexEntry{
		Stream: 1, Start: i * 10, Delta: 10, Records: 1, Position: i * (blocksTestUnit + 1), Size: blocksTestUnit,
	}}
}

// use loads some units and gives them back.
func (c *blocksTest) use(finished bool, numbers ...int64) {
	for _, i := range numbers {
		u := c.Hold([]UnitSource{c.source(i)})[0]
		<-u.Done
		require.NoError(c.t, u.Err)
		synctest.Wait()
		c.Release(u, finished)
	}
}

// has are the units that are there.
func (c *blocksTest) has() []int64 {
	var there []int64
	for i := range int64(10) {
		c.mu.Lock()
		if c.mu.units[c.source(i).key()] != nil {
			there = append(there, i)
		}
		c.mu.Unlock()
	}
	return there
}

func TestBC7_WhatIsFinishedIsEvictedFirstAndThenTheLeastRecentlyUsed(t *testing.T) {
	runBlocks(t, 4*(blocksTestUnit+recordBookkeeping), func(t *testing.T, c *blocksTest) {
		c.use(false, 0, 1)
		c.use(true, 2)
		require.Equal(t, c.capacity-2*(blocksTestUnit+recordBookkeeping), c.Free(), "what is finished is as good as free")
		c.use(false, 3, 0)
		require.Equal(t, []int64{0, 1, 2, 3}, c.has())
		c.use(false, 4)
		require.Equal(t, []int64{0, 1, 3, 4}, c.has())
		c.use(false, 5)
		require.Equal(t, []int64{0, 3, 4, 5}, c.has())
		require.Equal(t, 6, c.store.Count(objstore.OpReadRange))
		c.use(true, 0)
		c.use(false, 0)
		c.use(false, 6)
		require.Equal(t, []int64{0, 4, 5, 6}, c.has(), "it is used again, so it is finished no more")
	})
}

func TestBC7_WhatIsHeldIsNotEvictedHoweverFullTheCacheIs(t *testing.T) {
	runBlocks(t, 1, func(t *testing.T, c *blocksTest) {
		units := c.Hold([]UnitSource{c.source(0), c.source(1), c.source(2)})
		synctest.Wait()
		require.Equal(t, []int64{0, 1, 2}, c.has())
		c.Release(units[1], false)
		require.Equal(t, []int64{0, 2}, c.has())
		again := c.Hold([]UnitSource{c.source(0)})
		c.Release(units[0], true)
		require.Equal(t, []int64{0, 2}, c.has(), "another reader is not finished with it")
		c.Release(again[0], false)
		c.Release(units[2], false)
		require.Empty(t, c.has())
		require.Zero(t, c.mu.cost)
	})
}

func TestBC7_WhatIsNotUsedForAMinuteIsEvicted(t *testing.T) {
	runBlocks(t, 1<<20, func(t *testing.T, c *blocksTest) {
		c.use(false, 0)
		<-time.After(MaxUnusedAge / 2)
		c.use(true, 1)
		require.True(t, c.EvictUnused(time.Now()))
		require.Equal(t, []int64{0, 1}, c.has())
		<-time.After(MaxUnusedAge / 2)
		require.True(t, c.EvictUnused(time.Now()))
		require.Equal(t, []int64{1}, c.has())
		<-time.After(MaxUnusedAge / 2)
		require.False(t, c.EvictUnused(time.Now()))
		require.Empty(t, c.has())
	})
}

func TestBC8_ALoadGoesOnWhileOneOfItsUnitsIsWanted(t *testing.T) {
	runBlocks(t, 1<<20, func(t *testing.T, c *blocksTest) {
		gate := faultstore.NewGate(func(faultstore.Op) bool { return true })
		c.store.SetInjector(gate.Inject)
		long := c.source(0)
		long.Entry.Position, long.Entry.Size = 0, blocksTestUnit
		next := UnitSource{1, format.IndexEntry{Position: blocksTestUnit, Size: 1}} // the byte between two blocks: not a block
		units := c.Hold([]UnitSource{long, next})
		c.Release(units[1], false)
		synctest.Wait()
		held, err := gate.Held(t.Context(), 1)
		require.NoError(t, err)
		require.Len(t, held, 1, "one GET for both")
		gate.Open()
		<-units[0].Done
		require.NoError(t, units[0].Err)
		<-units[1].Done
		require.ErrorIs(t, units[1].Err, format.ErrCorrupt)
		synctest.Wait()
		require.Len(t, c.mu.units, 1, "what is broken is not kept")
		c.Release(units[0], false)
	})
}
