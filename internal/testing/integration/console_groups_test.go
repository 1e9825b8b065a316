package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

func TestConsole_TheLagOfAGroupIsUnknownUntilItCommits(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(404, "GET group?name=g", "")
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(200, "POST topic/record?name=t", `{"value":"a"}`)
	member := c.kafka(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
	require.NoError(t, member.PollFetches(t.Context()).Err())
	c.has("GET group?name=g", "", "[group.lag,members.0.lag]", "[-1,-1]")
	require.NoError(t, member.CommitUncommittedOffsets(t.Context()))
	c.has("GET group?name=g", "", "[group.lag,members.0.lag]", "[0,0]")
}

func TestConsole_AGroupWhoseCoordinatorIsDownIsNotReportedMissing(t *testing.T) {
	machines := nodetest.NewCluster(t, 2)
	for _, m := range machines {
		m.Config.Groups.OffsetsPartitions, m.Config.Cluster.SessionTimeout = 1, time.Minute
	}
	c := caller{t: t, node: machines[0].Start()}
	c.expect(200, "POST topic?name=t", `{"replicas":1}`)
	c.commit(c.kafka(), "g", "t", 0)
	machines[0].Stop() // with the only replica of the offsets
	caller{t: t, node: machines[1].Start()}.expect(503, "GET group?name=g", "")
}

func TestConsole_LagLeavesOutDeletedRecordsAndTrailingMarkers(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{}`)
	producer := c.kafka(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c")).FirstErr())
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	require.NoError(t, producer.BeginTransaction()) // its record waits for the marker of the first
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("d")).FirstErr())
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	reader := c.kafka(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	for n := 0; n < 4; {
		n += len(reader.PollFetches(t.Context()).Records())
	}

	admin := kadm.NewClient(producer)
	at := func(offset int64) kadm.Offsets {
		return kadm.Offsets{"t": {0: {Topic: "t", At: offset, LeaderEpoch: -1}}}
	}
	_, err := admin.DeleteRecords(t.Context(), at(2))
	require.NoError(t, err)
	for committed, want := range map[int64]string{0: "4", 5: "0"} {
		require.NoError(t, admin.CommitAllOffsets(t.Context(), "g", at(committed)))
		c.has("GET group?name=g", "", "group.lag", want)
	}
}
