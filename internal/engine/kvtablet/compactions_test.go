package kvtablet

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestATabletOpensAndClosesWhileItsCompactionWaitsForASlot(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	slots := r.o.Env.compactionSlots
	for range cap(slots) {
		slots <- struct{}{}
	}
	for range 6 {
		r.load(benchRows)
		require.NoError(t, r.Trim(t.Context(), r.o.Log.HighWatermark()))
	}
	require.NoError(t, r.reopen())
	require.EqualValues(t, 6, r.db.pebble.Metrics().Levels[0].Sublevels)
	<-slots
	require.Eventually(t, func() bool { return r.db.pebble.Metrics().Levels[0].Sublevels == 0 }, time.Minute, time.Millisecond)
}

func TestWritesGoOnWhenEachFileOverlapsOnlyTheOneBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		r.options.Tablets = 10_000 // the smallest buffer
		require.NoError(t, r.reopen())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for k := range 2 * maxSublevels {
			w := r.batch("k s", fmt.Sprintf(`[%d,"updated"] [%d,%q]`, k, k+1, strings.Repeat("x", 256<<10)))
			require.NoError(t, r.submit(w).Wait(ctx))
		}
		require.LessOrEqual(t, int(r.db.pebble.Metrics().Levels[0].Sublevels), maxSublevels+1)
	})
}
