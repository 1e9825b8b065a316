package base_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

func TestRetryReturnsTheLastErrorOfTheAttempt(t *testing.T) {
	temporary := errors.New("temporary")
	permanent := errors.New("permanent")
	for name, c := range map[string]struct {
		results []error
		timeout time.Duration
	}{
		"success":         {[]error{temporary, temporary, nil}, time.Hour},
		"permanent error": {[]error{temporary, permanent}, time.Hour},
		"context ends":    {[]error{temporary, temporary}, 90 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			attempts := 0
			err := backoff.Every(time.Minute).Retry(ctx, func(err error) bool { return err == temporary }, func() error {
				attempts++
				return c.results[attempts-1]
			})
			require.Len(t, c.results, attempts, name)
			require.Equal(t, c.results[attempts-1], err, name)
		})
	}
}

func TestCallersOfAPacerShareItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p backoff.Pacer
		began := time.Now()
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() { p.Wait(t.Context(), 200, 100, time.Second) })
		}
		callers.Wait()
		p.Wait(t.Context(), 1<<30, 0, 0)
		require.Equal(t, 7*time.Second, time.Since(began), "on the test's own clock")
	})
}

func TestACancelledWaitDoesNotDelayTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p backoff.Pacer
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p.Wait(ctx, 1000, 1, 0)
		p.Wait(t.Context(), 1000, 1000, 0)
		require.Equal(t, 2*time.Second, time.Since(began), "on the test's own clock")
	})
}
