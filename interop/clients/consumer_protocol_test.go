package clients

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/interop/harness"
)

// setGroupTimes sets the heartbeat interval and session timeout of one group.
func setGroupTimes(t *testing.T, addr, group, heartbeatMs, sessionMs string) {
	client := harness.Client(t, kgo.SeedBrokers(addr))
	resp, err := client.Request(harness.Limited(t, time.Minute), &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "consumer.heartbeat.interval.ms", Value: &heartbeatMs}, {Name: "consumer.session.timeout.ms", Value: &sessionMs},
		},
	}}})
	require.NoError(t, err)
	require.Zero(t, resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
}

func TestLibrdkafkaSharesAGroupOfTheConsumerProtocol(t *testing.T) {
	if !harness.Maker.IsTidemark() {
		return // Kafka does not describe such a group with DescribeGroups
	}
	t.Parallel()
	const group = "consumer-protocol-librdkafka"
	setGroupTimes(t, harness.Server.Addr(), group, "200", "6000")
	shareAGroup(t, group, confluentGroup("consumer"))
	admin := kadm.NewClient(harness.Client(t))
	listed, err := admin.ListGroups(t.Context())
	require.NoError(t, err)
	require.Equal(t, "consumer", listed[group].GroupType)
	_, err = admin.DeleteGroup(t.Context(), group)
	require.NoError(t, err)
}

func TestJavaConsumersMigrateToTheConsumerProtocolAndBack(t *testing.T) {
	t.Parallel()
	g := newGroupTest(t, "migrating")
	if harness.Maker.IsTidemark() { // Kafka allows no less than 5 s
		setGroupTimes(t, harness.Server.Addr(), g.group, "100", "45000")
	}
	g.send(t)
	out, errs, err := harness.Bounded(t, harness.Install.JavaProgram("kafka/ConsumerProtocol.java", harness.Server.Addr(), g.group), 3*time.Minute)
	require.NoError(t, err, "%s\n%.6000s", out, errs)
	require.Regexp(t, `(?s)range +Stable +2.*migrating +migrating +3 +10 +10 +0 .*passed`, string(out))
	g.requireAllCommitted(t)
}
