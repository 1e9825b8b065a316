// Package producerapi asks the leaders of a topic which producers their small batches hold up. The request is the topic's name in a
// tagged field of DescribeCluster, so that it has the login and the ACLs of the Kafka listener.
package producerapi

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

// Advice is what helps a slow producer.
const Advice = "set batch.size=1000000 and linger.ms=100 in the producer"

// SerialAdvice is what helps one that waits for the answer to each request.
const SerialAdvice = "send more records before waiting for their acknowledgements, and " + Advice

// Slow is a producer that keeps waiting for the object store with all its requests in flight, and small batches in them.
type Slow struct {
	ClientID   string `json:"client_id"`
	Host       string `json:"host"`
	BatchBytes int    `json:"batch_bytes"` // the largest batch of its last blocked request
	Advice     string `json:"advice"`
}

// String describes the producer in a sentence. The client's id is quoted, so it cannot act on a terminal.
func (s Slow) String() string {
	return fmt.Sprintf("producer %q at %s is held up by batches of %d bytes, each of which waits for the object store: %s",
		s.ClientID, s.Host, s.BatchBytes, s.Advice)
}

// Fetch returns the slow producers of the last minute, sorted by id and host. After an error it lacks those of some leaders.
func Fetch(ctx context.Context, client *kgo.Client, topic kadm.TopicDetail) ([]Slow, error) {
	var leaders []int32
	for _, p := range topic.Partitions {
		if p.Leader >= 0 && !slices.Contains(leaders, p.Leader) {
			leaders = append(leaders, p.Leader)
		}
	}
	found := make([][]Slow, len(leaders))
	errs := make([]error, len(leaders))
	var asking sync.WaitGroup
	for i, node := range leaders {
		asking.Go(func() {
			errs[i] = tagcall.Call(ctx, client.Broker(int(node)), kafkaext.SlowProducersTag, []byte(topic.Topic), &found[i])
		})
	}
	asking.Wait()
	all := slices.Concat(found...)
	compare := func(a, b Slow) int { return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.Host, b.Host)) }
	slices.SortFunc(all, compare)
	return slices.CompactFunc(all, func(a, b Slow) bool { return compare(a, b) == 0 }), errors.Join(errs...)
}
