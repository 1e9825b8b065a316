package console_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/node/nodetest"
)

func TestTheLagOfAGroupIsUnknownUntilItCommits(t *testing.T) {
	c := open(t, nil)
	c.expect(404, "GET group?name=g", "")
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(200, "POST topic/record?name=t", `{"value":"a"}`)
	member := c.kafka(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
	require.NoError(t, member.PollFetches(t.Context()).Err())
	c.has("GET group?name=g", "", "[group.lag,members.0.lag]", "[-1,-1]")
	require.NoError(t, member.CommitUncommittedOffsets(t.Context()))
	c.has("GET group?name=g", "", "[group.lag,members.0.lag]", "[0,0]")
}

func TestAGroupWhoseCoordinatorIsDownIsNotReportedMissing(t *testing.T) {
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
