package stream

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestANodeThatRestartsEveryTwoMinutesRemovesTrimmedRecords(t *testing.T) {
	inDepot(t, 2, func(d *depot) {
		d.set(run{0, 1, 10})
		d.object(run{1, 1, 10})
		d.trim(0, 3)
		d.trim(1, 3)
		for range 11 {
			d.cleanRound(d.cleaner()) // which moves the catalog's clock, as the registration of a node does
			ctx, cancel := context.WithTimeout(d.Context(), 2*time.Minute)
			d.compactor().run(ctx)
			cancel()
		}
		require.Empty(d, d.sets())
		require.Empty(d, d.objects(1))
		require.Empty(d, d.failures)
	})
}
