package base_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

func TestACallerDoesNotWaitForTimeThatWasForgivenAfterItCame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pacer backoff.Pacer
		began := time.Now()
		slow, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go pacer.Wait(slow, 1000, 1, 0)
		synctest.Wait()
		pacer.Wait(t.Context(), 1000, 500, 0)
		require.Equal(t, 3*time.Second, time.Since(began))
	})
}
