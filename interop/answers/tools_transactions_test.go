package answers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestKafkasTransactionsToolShowsAndTerminatesATransaction(t *testing.T) {
	harness.CreateTopics(t, nil, "txn-tool")
	c := harness.Client(t, kgo.TransactionalID("tool"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, c.BeginTransaction())
	require.NoError(t, c.ProduceSync(harness.Limited(t, time.Minute), &kgo.Record{Topic: "txn-tool"}).FirstErr())
	runs := runTools(t, []toolRun{
		{main: transactionsTool, args: []string{"list"}},
		{main: transactionsTool, args: []string{"describe", "--transactional-id", "tool"}},
		{main: transactionsTool, args: []string{"forceTerminateTransaction", "--transactionalId", "tool"}},
	})
	require.Regexp(t, `tool\s.*Ongoing`, runs[0].out)
	require.Regexp(t, `Ongoing\s+600000\s.*txn-tool-0`, runs[1].out)
	require.Zero(t, runs[2].code, runs[2].out)
	require.Error(t, c.EndTransaction(harness.Limited(t, time.Minute), kgo.TryCommit))
}
