package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # DescribeProducers (61): version 0
//
// Returns, for each partition, the producers that its log knows: their epochs, their last sequence numbers, and where their
// open transactions begin. kafka-transactions.sh finds hanging transactions with it. A follower of a disk topic answers for its
// own copy.
//
// Errors of a partition: INVALID_TOPIC_EXCEPTION, UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, INVALID_REQUEST for
// one that is named twice (an answer may be long), KAFKA_STORAGE_ERROR.
func describeProducersAPI() api {
	return api{
		key: 61, name: "DescribeProducers", min: 0, max: 0, served: 0, flexible: 0,
		shape:  shape{list(160, text(), listOf(120, fixed(4)))},
		access: access{topics: auth.Read},
		handle: decoding(kmsg.NewPtrDescribeProducersRequest, (*call).describeProducers),
	}
}

// namedPartition is a partition as a request names it.
type namedPartition struct {
	topic string
	index int32
}

func (c *call) describeProducers(req *kmsg.DescribeProducersRequest) (answer, error) {
	topics := c.server.backend.Topics()
	seen := make(map[namedPartition]bool)
	below := openedBelow(&req.UnknownTags)
	resp := kmsg.NewPtrDescribeProducersResponse()
	resp.Topics = make([]kmsg.DescribeProducersResponseTopic, len(req.Topics))
	for i, rt := range req.Topics {
		t, lookup := c.findTopic(topics, topicRef{name: rt.Topic})
		if err := checkTopicName(rt.Topic); err != nil {
			lookup = err
		}
		isSeen := func(index int32) bool { return seen[namedPartition{rt.Topic, index}] }
		var forwarded map[int32]kmsg.DescribeProducersResponseTopicPartition
		if lookup == nil {
			forwarded = c.producersAtLeaders(t, slices.DeleteFunc(slices.Clone(rt.Partitions), isSeen))
		}
		out := &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.DescribeProducersResponseTopicPartition, len(rt.Partitions))
		for j, index := range rt.Partitions {
			err, key := lookup, namedPartition{rt.Topic, index}
			if seen[key] {
				err = errDuplicatePartition
			}
			seen[key] = true
			if answer, isForwarded := forwarded[index]; isForwarded && err == nil {
				out.Partitions[j] = answer
				continue
			}
			out.Partitions[j] = c.producersOf(t, index, below, err)
		}
	}
	return c.reply(resp), nil
}

// producersOf answers one partition, or fails it with err if that is set. below is from [openedBelow].
func (c *call) producersOf(t *backend.Topic, index int32, below int64, err error) kmsg.DescribeProducersResponseTopicPartition {
	out := kmsg.DescribeProducersResponseTopicPartition{Partition: index}
	var log *partition.Log
	if err == nil {
		log, err = c.server.replica(t, index)
	}
	var producers []partition.Producer
	switch {
	case err != nil:
	case c.server.options.Transactions != nil && below > 0:
		ctx, cancel := context.WithTimeout(c.conn.ctx, markerTimeout)
		defer cancel()
		producers, err = c.server.options.Transactions.DurableProducers(ctx, txn.Partition{Topic: t.Name, Partition: index}, below)
	default:
		producers, err = log.Producers()
	}
	for _, p := range producers {
		out.ActiveProducers = append(out.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
			ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: p.LastTimestamp,
			CoordinatorEpoch: p.CoordinatorEpoch, CurrentTxnStartOffset: p.TxnStart,
		})
	}
	out.ErrorCode, out.ErrorMessage = codeByTopic(err, false), message(err)
	return out
}
