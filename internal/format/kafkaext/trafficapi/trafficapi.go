// Package trafficapi asks the nodes of a cluster which records cross between zones. The request is a tagged field of DescribeCluster,
// so that it has the login and the ACLs of the Kafka listener.
package trafficapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// ListPrice is what AWS charges for a GiB between two zones, in dollars.
const ListPrice = 0.02

// Flow is the records of one topic and client that have crossed between zones lately, or may have.
type Flow struct {
	// Topic and Client are empty for the flows beyond those that a node counts one by one.
	Topic  string `json:"topic"`
	Client string `json:"client_id"`
	Kind   string `json:"traffic"` // produce, consume, share, replicate or relay
	// Zone is the client's. If it is empty, the zone is unknown, and only some of the bytes have crossed.
	Zone           string  `json:"zone"`
	BytesPerSecond float64 `json:"bytes_per_second"`
	Remedy         string  `json:"remedy"`
}

// Monthly returns what the flow would cost in 30 days, at a price for a GiB.
func (f Flow) Monthly(price float64) float64 {
	const seconds = 30 * 24 * 60 * 60
	return f.BytesPerSecond * seconds / (1 << 30) * price
}

// Fetch returns the flows of all running nodes, the largest first. After an error it lacks those of the nodes that the error names.
func Fetch(ctx context.Context, client *kgo.Client) ([]Flow, error) {
	cluster, err := kadm.NewClient(client).BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	found := make([][]Flow, len(cluster.Brokers))
	errs := make([]error, len(cluster.Brokers))
	var asking sync.WaitGroup
	for i, node := range cluster.Brokers {
		asking.Go(func() {
			err := tagcall.Call(ctx, client.Broker(int(node.NodeID)), kafkaext.TrafficTag, nil, &found[i])
			if err == nil && found[i] == nil {
				err = errors.New("it has no broker.rack, or runs a release before 0.9.0, or you may not describe the cluster")
			}
			if err != nil {
				errs[i] = fmt.Errorf("the traffic of node %d is unknown: %w", node.NodeID, err)
			}
		})
	}
	asking.Wait()
	return Merge(slices.Concat(found...)), errors.Join(errs...)
}

// Merge adds up the flows that differ only in their rates, and returns them with the largest first. The result is not nil.
func Merge(flows []Flow) []Flow {
	rates := map[Flow]float64{}
	for _, f := range flows {
		rate := f.BytesPerSecond
		f.BytesPerSecond = 0
		rates[f] += rate
	}
	merged := make([]Flow, 0, len(rates))
	for f, rate := range rates {
		f.BytesPerSecond = rate
		merged = append(merged, f)
	}
	slices.SortFunc(merged, func(a, b Flow) int {
		return cmp.Or(cmp.Compare(b.BytesPerSecond, a.BytesPerSecond), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Client, b.Client),
			cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Zone, b.Zone))
	})
	return merged
}
