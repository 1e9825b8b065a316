package kvtablet

import (
	"testing"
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
	require.EqualValues(t, 6, r.db.Metrics().Levels[0].Sublevels)
	<-slots
	require.Eventually(t, func() bool { return r.db.Metrics().Levels[0].Sublevels == 0 }, time.Minute, time.Millisecond)
}
