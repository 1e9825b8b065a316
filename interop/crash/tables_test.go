package crash

import (
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

func TestTableWritersRetryThroughKill9(t *testing.T) { retryThroughKill9(t) }

func TestTableWritersRetryThroughKill9WithAWALStore(t *testing.T) {
	wal := t.TempDir()
	retryThroughKill9(t, "--wal-store", "file://"+wal)
	require.DirExists(t, filepath.Join(wal, "tidemark-wal-mark"))
}

func retryThroughKill9(t *testing.T, args ...string) {
	s := start(t, args...)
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
