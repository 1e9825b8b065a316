package inorder

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestItemsAndErrorsComeAsFromALoop(t *testing.T) {
	const parts, items = 60, 4
	broken := errors.New("broken")
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			readFailsFrom, useFailsAt := random.IntN(2*parts*items), random.IntN(2*parts*items)
			read := func(_ context.Context, part int, emit Emit[int]) error {
				random := rand.New(rand.NewPCG(seed, uint64(part)))
				for item := part * items; item < (part+1)*items; item++ {
					<-time.After(time.Duration(random.IntN(100)))
					if item >= readFailsFrom {
						return broken
					}
					if err := emit(item, 1<<random.IntN(24)); err != nil {
						return err
					}
				}
				return nil
			}
			used := 0
			err := Each(t.Context(), parts, read, func(item int) error {
				require.Equal(t, used, item)
				if item == useFailsAt {
					return broken
				}
				used++
				return nil
			})
			require.Equal(t, min(readFailsFrom, useFailsAt, parts*items), used)
			if used < parts*items {
				require.ErrorIs(t, err, broken)
			} else {
				require.NoError(t, err)
			}
		})
	}
}

func TestOnlySmallPartsAreReadAhead(t *testing.T) {
	for bytes, want := range map[int64]int{100: maxAhead, aheadBytes / 4: 4, 2 * aheadBytes: 0} {
		synctest.Test(t, func(t *testing.T) {
			var begun atomic.Int64
			read := func(_ context.Context, part int, emit Emit[int]) error {
				begun.Add(1)
				return emit(part, bytes)
			}
			most := 0
			require.NoError(t, Each(t.Context(), 100, read, func(part int) error {
				synctest.Wait()
				most = max(most, int(begun.Load())-part-1)
				return nil
			}))
			require.Equal(t, want, most)
		})
	}
}

func TestAPanicOfAReadIsTheCallers(t *testing.T) {
	read := func(_ context.Context, part int, _ Emit[int]) error {
		if part == 5 {
			panic("broken")
		}
		return nil
	}
	require.Panics(t, func() { _ = Each(t.Context(), 10, read, func(int) error { return nil }) })
}
