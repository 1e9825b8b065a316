package base_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/lru"
)

func TestLRUAgreesWithASliceInOrderOfUse(t *testing.T) {
	type item struct{ key, value int } // the value is also the cost
	var cache lru.Cache[int, int]
	model := []item{}
	cost := func() (sum int64) {
		for _, it := range model {
			sum += int64(it.value)
		}
		return sum
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		key, value := random.IntN(8), 1+random.IntN(9)
		hasKey := func(it item) bool { return it.key == key }
		var known item
		if at := slices.IndexFunc(model, hasKey); at >= 0 {
			known = model[at]
		}
		require.Equal(t, known.value, cache.Peek(key))
		switch random.IntN(8) {
		case 0:
			cache.Remove(key)
			model = slices.DeleteFunc(model, hasKey)
		case 1:
			got, found := cache.Get(key)
			require.Equal(t, known.value, got)
			require.Equal(t, known.value > 0, found)
			if found {
				model = append(slices.DeleteFunc(model, hasKey), known)
			}
		case 2:
			limit, keep := random.Int64N(40), random.IntN(3)
			var want, got []int
			for cost() > limit && len(model) > keep {
				want = append(want, model[0].value)
				model = model[1:]
			}
			cache.Trim(limit, keep, func(value int) { got = append(got, value) })
			require.Equal(t, want, got)
		case 3:
			for k, v := range cache.All() {
				if v <= value {
					cache.Remove(k)
				}
			}
			model = slices.DeleteFunc(model, func(it item) bool { return it.value <= value })
		default:
			cache.Put(key, value, int64(value))
			model = append(slices.DeleteFunc(model, hasKey), item{key, value})
		}
		all := []item{}
		for k, v := range cache.All() {
			all = append(all, item{k, v})
		}
		require.Equal(t, model, all)
		require.Equal(t, len(model), cache.Len())
		require.Equal(t, cost(), cache.Cost())
	}
}

func TestLRUAllocatesNothingForKnownKeys(t *testing.T) {
	var cache lru.Cache[string, int]
	cache.Put("a", 1, 1)
	cache.Put("b", 2, 1)
	require.Zero(t, testing.AllocsPerRun(10, func() {
		cache.Get("a")
		cache.Put("b", 3, 2)
		for key := range cache.All() {
			cache.Peek(key)
		}
		cache.Trim(10, 1, nil)
	}))
}
