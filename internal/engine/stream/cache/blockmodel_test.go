package cache

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// requireRightAccounts computes the cost and the idle units anew.
func requireRightAccounts(t require.TestingT, c *BlockCache) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cost, idle := int64(0), 0
	counted := map[*unitLoad]bool{}
	for _, u := range c.mu.units {
		cost += u.cost
		if !counted[u.Load] {
			cost += u.Load.owed
			counted[u.Load] = true
		}
	}
	for _, listed := range []*idleUnits{&c.mu.finished, &c.mu.used} {
		for u := range listed.All() {
			require.Zero(t, u.holders, "a held unit is listed as idle")
			require.Same(t, u, c.mu.units[u.key()])
			idle++
		}
	}
	require.Equal(t, cost, c.mu.cost)
	if idle > 0 {
		require.LessOrEqual(t, cost, c.capacity)
	}
}

func TestTheCachesAccountsStayRightUnderRandomUse(t *testing.T) {
	var object []byte
	var index format.Index
	for i := range int64(10) {
		index = append(index, format.IndexEntry{Stream: 1, Start: i * 10, Delta: 10, Records: 1, Position: int64(len(object)), Size: blocksTestUnit})
		object = format.AppendBlock(object, []format.Record{{Stream: 1, Epoch: 4, Base: i * 10, Count: 10, Payload: make([]byte, 100)}})
	}
	object[index[7].Position+blocksTestUnit-1]++ // so that some loads fail
	store := mem.New()
	require.NoError(t, store.Put(t.Context(), "object", object))
	keyOf := func(catalog.ObjectID) string { return "object" }

	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			var running sync.WaitGroup
			defer running.Wait()
			c := NewBlockCache(t.Context(), &running, store, keyOf, rapid.Int64Range(1, 12*blocksTestUnit).Draw(t, "capacity"))
			var held []*Unit
			t.Repeat(map[string]func(*rapid.T){
				"hold": func(t *rapid.T) {
					first := rapid.IntRange(0, len(index)-1).Draw(t, "first")
					end := rapid.IntRange(first+1, len(index)).Draw(t, "end")
					var sources []UnitSource
					for _, entry := range index[first:end] {
						sources = append(sources, UnitSource{Object: 1, Entry: entry})
					}
					held = append(held, c.Hold(sources)...)
				},
				"peek": func(t *rapid.T) {
					if u := c.Peek(UnitSource{Object: 1, Entry: rapid.SampledFrom(index).Draw(t, "entry")}); u != nil {
						held = append(held, u)
					}
				},
				"release": func(t *rapid.T) {
					first := rapid.IntRange(0, len(held)).Draw(t, "first")
					end := rapid.IntRange(first, len(held)).Draw(t, "end")
					for _, u := range held[first:end] {
						c.Release(u, rapid.Bool().Draw(t, "finished"))
					}
					held = slices.Delete(held, first, end)
				},
				"offer":        func(*rapid.T) { c.Offer(1, index, object) },
				"finish loads": func(*rapid.T) { synctest.Wait() },
				"evict unused": func(*rapid.T) { c.EvictUnused(time.Now().Add(MaxUnusedAge)) },
				"":             func(t *rapid.T) { requireRightAccounts(t, c) },
			})
			for _, u := range held {
				c.Release(u, false)
			}
			synctest.Wait()
			require.False(t, c.EvictUnused(time.Now().Add(MaxUnusedAge)), "a unit is left")
			require.Zero(t, c.mu.cost)
		})
	})
}
