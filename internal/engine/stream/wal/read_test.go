package wal

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestObjectsAreReadInOrderAndAsFarAheadAsTheBudgetAllows(t *testing.T) {
	for budget, wantRequests := range map[int64][]int{0: {1, 2, 3, 4}, 29: {2, 3, 4, 4}, 30: {3, 4, 4, 4}, 100: {4, 4, 4, 4}} {
		synctest.Test(t, func(t *testing.T) {
			store := faultstore.New(mem.New(), nil)
			var objects []Object
			for i := range 4 {
				key := fmt.Sprintf("%010d", i)
				require.NoError(t, store.Put(t.Context(), key, []byte(key)))
				objects = append(objects, Object{Key: key, Size: 10})
			}
			var requests []int
			require.NoError(t, ReadAhead(t.Context(), store, objects, budget, func(o Object, data []byte) error {
				require.Equal(t, objects[len(requests)], o)
				require.Equal(t, o.Key, string(data))
				synctest.Wait()
				requests = append(requests, store.Count(objstore.OpGet))
				return nil
			}))
			require.Equal(t, wantRequests, requests, "budget %d", budget)

			require.NoError(t, store.Delete(t.Context(), objects[2].Key))
			passed := 0
			err := ReadAhead(t.Context(), store, objects, budget, func(Object, []byte) error {
				passed++
				return nil
			})
			require.ErrorIs(t, err, ErrVanished)
			require.Equal(t, 2, passed)
		})
	}
}
