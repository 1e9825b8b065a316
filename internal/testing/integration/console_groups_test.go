package integration

import (
	"strings"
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

func TestConsole_RecordsInAPartitionWithoutACommitAreLag(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(200, "POST topic?name=t", `{"partitions":2}`)
	for _, partition := range []string{"0", "1", "1", "1"} {
		c.expect(200, "POST topic/record?name=t", `{"value":"a","partition":`+partition+`}`)
	}
	c.commit(c.kafka(), "g", "t", 1)
	c.has("GET group?name=g", "", "[group.lag,partitions.#.committed,partitions.#.lag]", "[3,[1,-1],[0,3]]")
	require.Contains(t, c.expect(200, "GET /metrics", ""), `tidemark_group_lag_records{group="g"} 3`)
	const reset = "POST group/reset?name=g"
	c.has(reset, `{"topic":"t","partition":1,"to":"shift","value":2}`, "moves", `[{"partition":1,"from":-1,"to":2,"end":3,"skips":2,"repeats":0}]`)
	c.has(reset, `{"topic":"t","to":"shift","value":-1}`, "moves", `[{"partition":0,"from":1,"to":0,"end":1,"skips":0,"repeats":1}]`)
	require.Contains(t, c.expect(400, reset, `{"topic":"t","partition":2,"to":"start"}`), "no such partition")
}

func TestConsole_AShareGroupsPartitionHasAllItsReadersAndAResetItsWholeEffect(t *testing.T) {
	s := newShareRig(t, nil, nodetest.NewCluster(t, 1)...)
	s.produce(make([]time.Duration, 10)...)
	m := s.join("a")
	s.join("b")
	for fetched := 0; fetched < 10; {
		fetched += strings.Count(m.fetch(10), "#")
	}
	require.NoError(t, m.ack(0, 4, accept))
	require.NoError(t, m.ack(6, 9, accept))
	s.requireProgress(5, 1)
	require.Zero(t, s.heartbeat("g", "a", 0).ErrorCode)
	c := caller{t: t, node: s.machines[0].Node()}
	c.has("GET group?name=g", "", "[group.lag,members.#.lag,partitions.0.readers,partitions.0.member]", `[1,[-1,-1],2,""]`)
	for shift, want := range map[string]string{"1": "[6,1,4]", "0": "[5,0,4]", "-2": "[3,0,6]", "9": "[10,1,0]"} {
		c.has("POST group/reset?name=g", `{"topic":"jobs","to":"shift","value":`+shift+`}`, "moves.0.[to,skips,repeats]", want)
	}
}
