package view

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLongRoundsLeaveASlotForShortOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlots(2)
		results := make(chan error, 10)
		start := func(bannedUntil time.Time, takes time.Duration) {
			go func() {
				results <- s.run(t.Context(), bannedUntil, func(ctx context.Context) error {
					select {
					case <-time.After(takes):
						return nil
					case <-ctx.Done():
						return ctx.Err()
					}
				})
			}()
			synctest.Wait()
		}
		start(time.Time{}, time.Hour)
		start(time.Time{}, time.Hour)
		start(time.Time{}, 2*time.Hour)
		require.ErrorIs(t, <-results, errOverrun)

		start(time.Now().Add(2*time.Hour), 2*time.Hour)
		start(time.Time{}, time.Second)
		require.NoError(t, <-results)
		require.Len(t, s.ordinary, 2, "the long rounds go on")

		for range 2 {
			require.NoError(t, <-results)
		}

		start(time.Time{}, spareFor/2)
		start(time.Time{}, time.Minute) // it begins in the spare slot, and moves to the one that becomes free
		for range 3 {
			require.NoError(t, <-results)
		}

		for range 8 { // while the ordinary slots take turns, no round is cancelled
			start(time.Time{}, spareFor-time.Second)
		}
		start(time.Time{}, time.Minute)
		for range 9 {
			require.NoError(t, <-results)
		}
		synctest.Wait()
		require.Zero(t, len(s.ordinary)+len(s.spare))
	})
}
