package broker

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// pipeline remembers the last batch that each idempotent producer of a connection sent to each partition. If that batch has
// failed with an error that producers retry, the one that continues its sequence gets the same error without reaching the log.
//
// A producer sends batches A and B without waiting. A is refused because the partition is still opening, and B arrives when
// it is open. Without this check one of two things follows:
//
//   - The log knows the producer, and answers B with OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka then raises its epoch and sends
//     everything unacknowledged again, to every partition. No log recognises those batches, so it stores a second time any
//     whose acknowledgement was lost.
//   - The log does not know the producer. It accepts any sequence from such a one, since it may have expired, and so stores B.
//     librdkafka concludes that A was stored too, and reports its records as delivered.
//
// A needless refusal costs one retry: the retry of B does not continue the sequence of B, so it reaches the log.
//
// With writes in the zone it also has batches without a sequence (produce_forward.go). Each of those continues the one before.
//
// The zero value is ready. It is safe for concurrent use, but one goroutine appends the batches of a key.
type pipeline struct {
	mu   sync.Mutex
	last map[pipelineKey]sentBatch // unanswered or failed
}

// maxPipelineBatches bounds a connection's memory, since a failed batch may be retried elsewhere and then stays.
const maxPipelineBatches = 1 << 14

// pipelineKey is a producer in a partition. It is zero for a batch that is not remembered.
type pipelineKey struct {
	topic      uint64 // a hash of the name or id in the request, since this node may not know the topic yet
	producerID int64
	partition  int32
}

func (k pipelineKey) isUnsequenced() bool { return k.producerID < 0 }

var topicSeed = maphash.MakeSeed()

func newPipelineKey(t *kmsg.ProduceRequestTopic, index int32, h *batch.Header) pipelineKey {
	topic := maphash.String(topicSeed, t.Topic) ^ maphash.Bytes(topicSeed, t.TopicID[:])
	return pipelineKey{topic: topic, producerID: h.ProducerID, partition: index}
}

// sentBatch is a batch of an idempotent producer, and what became of it.
type sentBatch struct {
	epoch        int16
	lastSequence int32
	code         int16             // of its failure
	appended     *partition.Append // nil once code is known
}

// transientCodes are the failures after which an idempotent producer sends the same batch again.
var transientCodes = []int16{
	codeNotLeaderOrFollower, codeUnknownTopicOrPartition, codeUnknownTopicID, codeRequestTimedOut, codeKafkaStorageError,
	codeNotEnoughReplicas, codeNotEnoughReplicasAfterAppend, codeConcurrentTransactions,
}

// check refuses a batch that continues the sequence of one which will be retried. The caller must have found the log before:
// if that is a reopened one, the appends to its predecessor have failed by now.
func (p *pipeline) check(key pipelineKey, h *batch.Header, version int16) error {
	p.mu.Lock()
	previous, found := p.last[key]
	p.mu.Unlock()
	continues := key.isUnsequenced() || (h.ProducerEpoch == previous.epoch && batch.SequenceFollows(previous.lastSequence, h.BaseSequence))
	if !found || !continues {
		return nil
	}
	code := previous.code
	if previous.appended != nil { // its answer may wait behind others although it has failed
		code = produceCode(previous.appended.Err(), version)
	}
	if !slices.Contains(transientCodes, code) {
		return nil
	}
	return &codedError{code, "the producer's previous batch has failed, and must be sent again first"}
}

// record notes that a batch was appended, or else refused with a code.
func (p *pipeline) record(key pipelineKey, h *batch.Header, appended *partition.Append, code int16) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == nil || len(p.last) >= maxPipelineBatches {
		p.last = map[pipelineKey]sentBatch{}
	}
	p.last[key] = sentBatch{epoch: h.ProducerEpoch, lastSequence: h.LastSequence(), code: code, appended: appended}
}

// answered notes the outcome of an append, and drops the reference to it, which can keep its records in memory.
func (p *pipeline) answered(key pipelineKey, appended *partition.Append, code int16) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sent := p.last[key]
	switch {
	case sent.appended != appended: // a later batch has replaced it
	case code == codeNone:
		delete(p.last, key)
	default:
		sent.code = code
		sent.appended = nil
		p.last[key] = sent
	}
}

func (p *pipeline) forgetUnsequenced() {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.last, func(key pipelineKey, _ sentBatch) bool { return key.isUnsequenced() })
}
