package crash

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

func TestTableWritersRetryThroughKill9(t *testing.T) {
	s := start(t)
	load, err := ledger.StartTables(limited(t), ledger.TableOptions{Addrs: []string{s.FlightAddr()}, Table: "crash", Buckets: 3, Writers: 3})
	require.NoError(t, err)
	defer load.Stop()
	for round := range fromEnv(t, "INTEROP_CRASH_ROUNDS", 10) {
		ctx := limited(t)
		require.NoError(t, load.WaitAcks(ctx, 1+rand.Int64N(300)), "round %d", round)
		if round%5 == 3 { // so that there are snapshots to recover from
			require.NoError(t, s.Stop(ctx))
		} else {
			require.NoError(t, s.Kill())
		}
		if round%3 == 2 {
			dieInRecovery(t, s, rand.N(200*time.Millisecond))
		}
		require.NoError(t, s.Start(ctx))
	}
	require.NoError(t, load.Finish(limited(t)))
}
