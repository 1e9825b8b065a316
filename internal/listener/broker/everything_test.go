package broker

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestARequestMayNameEverythingThatExistsHoweverSmallTheBudgetIs(t *testing.T) {
	r := newRig(t, func(o *Options) {
		o.SocketRequestMaxBytes, o.QueuedMaxRequestBytes = 64<<10, 128<<10 // 16 KiB decoded
	})
	settings, offsets := kmsg.NewPtrDescribeConfigsRequest(), kmsg.NewPtrListOffsetsRequest()
	for i := range 50 {
		name := fmt.Sprint("topic-", i)
		r.topic(name, 2, map[string]string{"retention.ms": fmt.Sprint(i)})
		settings.Resources = append(settings.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: []string{"retention.ms"},
		})
		offsets.Topics = append(offsets.Topics, kmsg.ListOffsetsRequestTopic{Topic: name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
			{Partition: 0, CurrentLeaderEpoch: -1, Timestamp: -1}, {Partition: 1, CurrentLeaderEpoch: -1, Timestamp: -1},
		}})
	}
	c := r.dial()
	for version := int16(1); version <= 4; version++ {
		described := do[*kmsg.DescribeConfigsResponse](c, at(version, settings)).Resources
		require.Len(t, described, 50)
		for i, resource := range described {
			require.Equal(t, fmt.Sprint(i), *resource.Configs[0].Value)
		}
	}
	require.Len(t, do[*kmsg.ListOffsetsResponse](c, at(7, offsets)).Topics, 50)
}

func TestNoRequestCostsMoreThanItMayForNamingATopicAndItsPartitions(t *testing.T) {
	var check func(name string, s shape, depth int)
	check = func(name string, s shape, depth int) {
		for _, f := range s {
			most := namedPartitionCost
			if depth == 0 {
				most = namedTopicCost
			}
			require.LessOrEqual(t, f.cost+2*textCost, most, name)
			check(name, f.elems, depth+1)
		}
	}
	for _, a := range apiTable() {
		check(a.name, a.shape, 0)
	}
}
