package base_test

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

func TestDelaysDoubleUpToTheMaximumAndDiffer(t *testing.T) {
	p := backoff.Policy{Min: time.Second, Max: time.Minute}
	for try, seconds := range map[int]time.Duration{0: 1, 1: 2, 5: 32, 6: 60, math.MaxInt: 60} {
		base, seen := seconds*time.Second, map[time.Duration]bool{}
		for range 50 {
			d := p.Delay(try)
			require.GreaterOrEqual(t, d, base)
			require.Less(t, d, base+min(base/4, time.Second))
			seen[d] = true
		}
		require.Greater(t, len(seen), 10)
	}
	require.Zero(t, backoff.Policy{Max: time.Second}.Delay(math.MaxInt))
}

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, backoff.Sleep(ctx, time.Second))
		require.ErrorIs(t, backoff.Sleep(ctx, time.Hour), context.DeadlineExceeded)
	})
}
