package answers

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

func TestAnImportKeepsOpenTransactionsAndLiveConsumerGroups(t *testing.T) {
	if !harness.Maker.IsTidemark() {
		return // there is nothing to import into
	}
	t.Parallel()
	ctx, dir := harness.Limited(t, 5*time.Minute), t.TempDir()
	kafka, err := server.NewKafka(harness.Install, server.KafkaOptions{Dir: dir, Settings: map[string]string{
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
	}})
	require.NoError(t, err)
	defer func() { _ = kafka.Kill() }()
	require.NoError(t, kafka.Start(ctx))
	r := &recorder{wire: dialWire(t, kafka.Addr())}
	r.goldenTopic("t", 1)
	write := func(addr, id string) *kgo.Client {
		c := harness.Client(t, kgo.SeedBrokers(addr), kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
		require.NoError(t, c.BeginTransaction())
		require.NoError(t, c.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte(id)}).FirstErr())
		return c
	}
	write(kafka.Addr(), "last").Close() // aborted by its successor below
	write(kafka.Addr(), "committed").Close()

	// A static member with a regular expression owns the partition, and a classic member has joined it.
	r.untilCoordinated()
	beat := joiningConsumers("g", "a", "missing")
	beat.Version, beat.SubscribedTopicRegex = 1, new("t+")
	owns := func() bool {
		resp := r.ask(beat).(*kmsg.ConsumerGroupHeartbeatResponse)
		if resp.ErrorCode == 0 {
			beat.MemberEpoch = resp.MemberEpoch
		}
		return resp.Assignment != nil && len(resp.Assignment.Topics) == 1
	}
	r.until("nothing is assigned", owns)
	joinClassic := func() {
		require.Zero(t, r.ask(&kmsg.JoinGroupRequest{
			Version: 3, Group: "g", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000, ProtocolType: "consumer",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: []string{"u"}}).AppendTo(nil)}},
		}).(*kmsg.JoinGroupResponse).ErrorCode)
	}
	joinClassic()
	describe := func() (g kmsg.ConsumerGroupDescribeResponseGroup, x kmsg.DescribeTransactionsResponseTransactionState) {
		r.until("the coordinators do not load", func() bool {
			g = r.ask(&kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{"g"}}).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
			x = r.ask(&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"committed"}}).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
			return g.ErrorCode == 0 && x.ErrorCode == 0
		})
		return g, x
	}
	wantGroup, want := describe()
	require.NoError(t, kafka.Stop(ctx))

	target := filepath.Join(dir, "tidemark")
	out, err := exec.CommandContext(ctx, harness.Maker.Binary(), "import", "kafka-dir", kafka.DataDir(), "--data-dir", target, "--execute").CombinedOutput()
	require.NoError(t, err, "%s", out)
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: target, Binary: harness.Maker.Binary()})
	require.NoError(t, err)
	defer func() { _ = s.Kill() }()
	require.NoError(t, s.Start(ctx))
	r.wire = dialWire(t, s.Addr())
	gotGroup, got := describe()
	require.Equal(t, want, got)
	require.Equal(t, wantGroup.Epoch, gotGroup.Epoch)
	require.ElementsMatch(t, wantGroup.Members, gotGroup.Members)
	require.True(t, owns(), "the member continues in its epoch")
	beat.SubscribedTopicRegex = new("t*")
	require.True(t, owns())
	joinClassic()
	require.Zero(t, r.ask(&kmsg.EndTxnRequest{
		Version: 5, TransactionalID: "committed", ProducerID: want.ProducerID, ProducerEpoch: want.ProducerEpoch, Commit: true,
	}).(*kmsg.EndTxnResponse).ErrorCode)
	require.NoError(t, write(s.Addr(), "last").EndTransaction(ctx, kgo.TryCommit))
	require.Equal(t, []string{"committed", "last"}, harness.CommittedValues(t, s.Addr(), "t"))
	wantGroup, want = describe()
	require.NoError(t, s.Stop(ctx))

	// Kafka's coordinators load what ours have appended.
	for _, name := range []string{"__consumer_offsets-0", "__transaction_state-0"} {
		require.NoError(t, os.RemoveAll(filepath.Join(kafka.DataDir(), name)))
		require.NoError(t, os.Rename(filepath.Join(target, name), filepath.Join(kafka.DataDir(), name)))
	}
	require.NoError(t, kafka.Start(ctx))
	r.wire = dialWire(t, kafka.Addr())
	gotGroup, got = describe()
	require.ElementsMatch(t, wantGroup.Members, gotGroup.Members)
	require.Equal(t, []any{"CompleteCommit", want.ProducerID, want.ProducerEpoch}, []any{got.State, got.ProducerID, got.ProducerEpoch})
}
