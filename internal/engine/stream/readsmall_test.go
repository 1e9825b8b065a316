package stream

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
)

func TestAReadAcrossSmallObjectsOverlapsTheirIndexes(t *testing.T) {
	const objects, roundTrip = 32, 40 * time.Millisecond
	runRead(t, func(cfg *Config) { *cfg = DefaultConfig() }, func(t *testing.T, r *readTest) {
		for range objects {
			r.commit(1, 1)
		}
		r.store.SetInjector(faultstore.Always(faultstore.Fault{Hook: func(context.Context) { <-time.After(roundTrip) }}))
		began := time.Now()
		require.Equal(t, bases(0, 10*objects), r.get(1, 0, 10*objects, 1<<20))
		require.LessOrEqual(t, time.Since(began), (objects/windowObjects+2)*roundTrip)
	})
}
