package clustercmd

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

func TestPartitionsThatShareARackAreCountedButDoNotHoldUpARestart(t *testing.T) {
	status := &clusterstatus.Status{SharingRacks: 12}
	require.Equal(t, "12 partitions not spread over the racks", verdict(status))
	require.NoError(t, findMissing(status, nil))
}

func TestRebalanceSpreadsRacksFirstAndBelievesOnlyACurrentStatus(t *testing.T) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	require.NoError(t, err)
	defer server.Close()
	var nodes []clusterstatus.Node
	for id, rack := range []string{"a", "a", "b", "c"} {
		nodes = append(nodes, clusterstatus.Node{ID: int32(id), Rack: rack, State: "active"})
	}
	var events []string
	isStale := false
	server.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		server.KeepControl()
		switch req := req.(type) {
		case *kmsg.DescribeClusterRequest:
			req.UnknownTags.Each(func(_ uint32, option []byte) { events = append(events, fmt.Sprint(string(option), " ", !isStale)) })
			status, _ := json.Marshal(clusterstatus.Status{Nodes: nodes, Stale: isStale})
			isStale = false
			resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
			resp.UnknownTags.Set(kafkaext.StatusTag, status)
			return resp, nil, true
		case *kmsg.MetadataRequest:
			if len(req.Topics) == 0 {
				return nil, nil, false
			}
			return metadataWithReplicas(req, server, []int32{0, 1}, []int32{0}), nil, true
		case *kmsg.AlterPartitionAssignmentsRequest:
			for _, p := range req.Topics[0].Partitions {
				events = append(events, fmt.Sprint("move ", p.Partition, " ", p.Replicas))
			}
			isStale = true
			return req.ResponseKind(), nil, true
		case *kmsg.ElectLeadersRequest:
			return req.ResponseKind(), nil, true
		}
		return nil, nil, false
	})
	var out strings.Builder
	c := New()
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs([]string{"rebalance", "t", "--replicas", "2", "--server", server.ListenAddrs()[0]})
	require.NoError(t, c.ExecuteContext(t.Context()))
	require.Regexp(t, `^(current true,){2}move 0 \[. .\],current false,current true,move 1 \[. .\],current false,current true$`, strings.Join(events, ","))
}

func metadataWithReplicas(req *kmsg.MetadataRequest, server *kfake.Cluster, lists ...[]int32) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	address := netip.MustParseAddrPort(server.ListenAddrs()[0])
	resp.Brokers = []kmsg.MetadataResponseBroker{{Host: address.Addr().String(), Port: int32(address.Port())}}
	resp.ControllerID = 0
	topic := kmsg.MetadataResponseTopic{Topic: new("t")}
	for i, list := range lists {
		topic.Partitions = append(topic.Partitions, kmsg.MetadataResponseTopicPartition{Partition: int32(i), Replicas: list, ISR: list})
	}
	resp.Topics = append(resp.Topics, topic)
	return resp
}
