package integration

import (
	"context"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func TestTxn_TransactionsStayAtomicWhileEachNodeFailsInTurn(t *testing.T) {
	t.Parallel()
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		if storage.OnDisk() { // make test has the scenes of transactions instead
			sweep.OnlyWhole(t)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		machines := storage.NewCluster(t, 3)
		options := ledger.TxnOptions{Topic: "t", Partitions: 3, Writers: 6}
		for _, m := range machines {
			m.Config.Transactions.Partitions, m.Config.Groups.OffsetsPartitions = 3, 3
			m.Start()
			options.Addrs = append(options.Addrs, m.Addr())
		}
		admin := kadm.NewClient((&txnRig{Machine: machines[0], t: t}).client())
		_, err := admin.CreateTopic(ctx, 3, 3, nil, "t")
		require.NoError(t, err)
		load := ledger.StartTransactions(options)
		defer load.Stop()
		rounds, _ := strconv.Atoi(os.Getenv("TXN_POWER_CUTS"))
		for i := range max(rounds, 4) {
			require.NoError(t, load.WaitCommits(ctx, 2))
			require.Eventually(t, func() bool {
				topics, err := admin.ListTopicsWithInternal(ctx)
				inSync := err == nil
				topics.EachPartition(func(p kadm.PartitionDetail) { inSync = inSync && len(p.ISR) == len(p.Replicas) })
				return inSync
			}, time.Minute, 10*time.Millisecond)
			if m := machines[i%3]; i%4 == 3 {
				m.Stop()
			} else {
				m.CutPower(nodetest.Cut{Seed: uint64(i), Keep: 0.5})
			}
			require.NoError(t, load.WaitCommits(ctx, 2), "without node %d", i%3+1)
			machines[i%3].Start()
		}
		require.Empty(t, load.Finish(ctx))
	})
}
