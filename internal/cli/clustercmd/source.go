package clustercmd

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

const sourceTimeout = 2 * time.Second

// chooseSource returns the one node from which a report takes all its parts, since nodes that cannot reach each other disagree.
// That is the server which has answered first, unless it is out of touch with the cluster and another is not.
func chooseSource(ctx context.Context, client *kgo.Client) kmsg.Requestor {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	first := client.SeedBrokers()[0]
	if status, _ := clusterstatus.Fetch(ctx, first); status == nil || status.IsFromActiveNode() { // other servers may not know the request
		return first
	}
	others := client.DiscoveredBrokers()
	answers := make(chan *kgo.Broker, len(others))
	for _, node := range others {
		go func() {
			if status, _ := clusterstatus.Fetch(ctx, node); status == nil || !status.IsFromActiveNode() {
				node = nil
			}
			answers <- node
		}()
	}
	for range others {
		if node := <-answers; node != nil {
			return node
		}
	}
	return first
}

// metadataFrom returns the nodes and partitions that one server knows. Package kadm would ask any.
func metadataFrom(ctx context.Context, server kmsg.Requestor) (kadm.Metadata, error) {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, server)
	if err != nil {
		return kadm.Metadata{}, err
	}
	m := kadm.Metadata{Controller: resp.ControllerID, Topics: kadm.TopicDetails{}}
	if resp.ClusterID != nil {
		m.Cluster = *resp.ClusterID
	}
	for _, b := range resp.Brokers {
		m.Brokers = append(m.Brokers, kadm.BrokerDetail{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		partitions := kadm.PartitionDetails{}
		for _, p := range t.Partitions {
			partitions[p.Partition] = kadm.PartitionDetail{Topic: *t.Topic, Partition: p.Partition, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR}
		}
		m.Topics[*t.Topic] = kadm.TopicDetail{Topic: *t.Topic, Partitions: partitions}
	}
	return m, kerr.ErrorForCode(resp.ErrorCode)
}
