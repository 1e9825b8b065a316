package readcache

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestLoadsOfAWideFetchDoNotEvictEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(16 << 20)
		defer c.Close()
		var loads, wakes atomic.Int64
		seen := map[int]bool{}
		for len(seen) < 100 {
			for key := range 100 {
				if seen[key] {
					continue
				}
				got, err := Get(ended(), c, Request[int]{Key: key, Size: 1 << 20, Done: func() { wakes.Add(1) },
					Load: func(context.Context) (int, int64, error) { loads.Add(1); return -key, 1 << 20, nil }})
				if err == nil {
					require.Equal(t, -key, got)
					seen[key] = true
				}
			}
			synctest.Wait()
			require.LessOrEqual(t, int(loads.Load())-len(seen), 4, "uncollected values stay within a quarter")
			require.LessOrEqual(t, c.used.Cost(), int64(4<<20))
		}
		require.EqualValues(t, 100, loads.Load())
		require.EqualValues(t, 100, wakes.Load())
	})
}

func TestALoadThatHangsFailsAndIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(1 << 20)
		r := Request[string]{Key: 1, Size: 5 << 20, Load: func(ctx context.Context) (string, int64, error) {
			<-ctx.Done()
			return "", 0, ctx.Err()
		}}
		_, err := Get(t.Context(), c, r)
		require.ErrorContains(t, err, "timed out")
		require.NotErrorIs(t, err, context.DeadlineExceeded)

		<-time.After(2 * demandHold)
		r.Load = func(context.Context) (string, int64, error) { return "larger than the cache", 5 << 20, nil }
		got, err := Get(t.Context(), c, r)
		require.NoError(t, err)
		require.Equal(t, "larger than the cache", got)

		c.Close()
		_, err = Get(t.Context(), c, r)
		require.ErrorIs(t, err, ErrClosed)
	})
}

func TestAValueIsRecycledOnceItIsEvictedAndReleased(t *testing.T) {
	c := New(4 << 20)
	defer c.Close()
	var recycled []int
	borrow := func(key int) func() {
		_, release, err := Borrow(t.Context(), c, Request[int]{Key: key, Size: 1 << 20,
			Load:    func(context.Context) (int, int64, error) { return key, 1 << 20, nil },
			Recycle: func(v int) { recycled = append(recycled, v) }})
		require.NoError(t, err)
		return release
	}
	first, second := borrow(0), borrow(0)
	for key := 1; key <= 3; key++ {
		borrow(key)()
	}
	first()
	require.Equal(t, []int{1}, recycled)
	second()
	require.Equal(t, []int{1, 0}, recycled)
}
