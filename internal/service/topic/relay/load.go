package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/topic/objecttopic"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// fetchVersion is the last with a replica id. With one, the leader asks for ClusterAction and names no other replica.
	fetchVersion = 14
	fetchWait    = time.Second
)

var errSettingsChanged = errors.New("the topic's settings have changed during the read")

// load returns at least one batch: from the store if it can, and otherwise from the leader.
func (l *link) load(ctx context.Context, wanted read) (loaded, error) {
	if l.relay.store.isUsable() {
		found, err := l.loadFromStore(ctx, wanted)
		if errors.Is(err, objstore.ErrNotFound) { // a WAL object was deleted, so a data object has its records by now
			found, err = l.loadFromStore(ctx, wanted)
		}
		if err == nil {
			return found, nil
		}
	}
	return l.loadFromLeader(ctx, wanted)
}

func (l *link) loadFromStore(ctx context.Context, wanted read) (loaded, error) {
	r := l.relay
	before, exists := r.o.Topics().ByID(wanted.id.Topic)
	if !exists || !r.Serves(before) {
		return loaded{}, errSettingsChanged
	}
	at, err := l.locate(ctx, wanted)
	if err != nil {
		return loaded{}, err
	}
	records, err := r.store.read(ctx, at.Location, wanted.from, wanted.maxBytes)
	if err != nil {
		return loaded{}, err
	}
	// Suppose that this process slept after the locate, and the topic was compacted meanwhile. The new objects may lack the marker of
	// a transaction in at.Aborted, and a consumer would then drop that producer's later records. But a node finds new objects only
	// in metadata that also has the change of cleanup.policy before them.
	after, exists := r.o.Topics().ByID(wanted.id.Topic)
	if !exists || after.ConfigVersion != before.ConfigVersion {
		return loaded{}, errSettingsChanged
	}
	batches, err := objecttopic.KafkaBatches(ctx, records, wanted.from, at.End, wanted.maxBytes)
	return loaded{batches: batches, aborted: at.Aborted}, err
}

// loadFromLeader fetches the records as a consumer would. They cross between the zones.
func (l *link) loadFromLeader(ctx context.Context, wanted read) (loaded, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch = wanted.id.Index, wanted.epoch
	p.FetchOffset, p.PartitionMaxBytes = wanted.from, int32(wanted.maxBytes)
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.IsolationLevel = fetchVersion, l.relay.o.Env.NodeID, int8(wanted.isolation)
	req.MinBytes, req.MaxWaitMillis = 1, int32(fetchWait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: wanted.id.Topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	if self, ok := l.relay.o.View().Broker(l.relay.o.Env.NodeID); ok {
		req.Rack = self.Rack // the leader counts the bytes that cross
	}
	for {
		resp, err := req.RequestWith(ctx, l.peer)
		if err != nil {
			return loaded{}, err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return loaded{}, fmt.Errorf("%w: a fetch has the error code %d", errMalformed, resp.ErrorCode)
		}
		answer := resp.Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
			return loaded{}, err
		}
		if len(answer.RecordBatches) == 0 { // the leader is still reading them
			continue
		}
		found := loaded{batches: answer.RecordBatches}
		for _, txn := range answer.AbortedTransactions {
			found.aborted = append(found.aborted, partition.AbortedTxn{ProducerID: txn.ProducerID, FirstOffset: txn.FirstOffset})
		}
		return found, nil
	}
}
