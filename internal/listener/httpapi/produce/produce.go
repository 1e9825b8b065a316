// Package produce appends records to topics for callers that are not Kafka clients, on whichever node leads the partition. It uses
// the broker's own Produce, so validation and durability are the same as with acks=all.
//
// Small concurrent requests share a batch. A request with an idempotency key is written under a producer id that is a hash of its
// key and body, so the log itself finds a retry, also after a failover. Such ids lie above all assigned ones, and expire after 15
// minutes.
package produce

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	// AnyPartition leaves the choice to the producer.
	AnyPartition = -1
	// MaxRecordBytes is a little less than the largest record that an ingestion reads.
	MaxRecordBytes = 16_000_000

	batchBytes = 4 << 20
	// The overheads bound what the encoding of a batch adds.
	batchOverhead  = 61
	recordOverhead = 32
	headerOverhead = 10

	batchTimeout = 20 * time.Second
	// produceVersion is the first that names topics by id.
	produceVersion = 13

	// The log keeps a producer's state for each batch of a request with an ID, so their rate is bounded.
	identifiedPerSecond = 200
	identifiedBurst     = 20_000
)

// ErrTooManyIDs says that requests with an ID arrive faster than the logs should remember them.
var ErrTooManyIDs = fmt.Errorf("a node takes %d requests with an idempotency key a second; send larger batches", identifiedPerSecond)

var retryPolicy = backoff.Policy{Min: 5 * time.Millisecond, Max: 250 * time.Millisecond}

// Record gets the time at which it is appended.
type Record struct {
	Key, Value []byte
	Headers    []batch.RecordHeader
}

// Size bounds the bytes that the record takes in a batch.
func (r *Record) Size() int {
	size := len(r.Key) + len(r.Value) + recordOverhead
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + headerOverhead
	}
	return size
}

// MaxSize returns the largest [Record.Size] that a topic takes.
func MaxSize(t *backend.Topic) int {
	return min(int(t.Config.MaxMessageBytes), int(t.Config.SegmentBytes), MaxRecordBytes) - batchOverhead
}

// Request is records for one partition.
type Request struct {
	Topic     *backend.Topic
	Partition int32
	Records   []Record
	// ID, unless it is nil, is a SHA-256 that only requests with the same records share. Those are stored once, for as long as
	// producer.OneTimeExpiration, unless the topic gets more partitions or another MaxSize meanwhile.
	ID []byte
}

// Span is the offsets from First up to End, which is excluded.
type Span struct {
	Partition  int32
	First, End int64
}

// Options configure [New].
type Options struct {
	// Life ends the batches that several requests share.
	Life    context.Context
	NodeID  int32
	Topics  func() backend.Topics
	Broker  *broker.Server
	Buffers *bufpool.Pool
	// Now dates records.
	Now func() time.Time
	// Peer sends requests to another node, with the rights of this one.
	Peer func(node int32) kmsg.Requestor
}

// Producer is safe for concurrent use, and runs no goroutine.
type Producer struct {
	o          Options
	rotation   atomic.Uint32
	identified *rate.Limiter

	mu     sync.Mutex
	queues map[backend.TopicID]*queue
}

// New returns a producer.
func New(o Options) *Producer {
	return &Producer{o: o, identified: rate.NewLimiter(identifiedPerSecond, identifiedBurst), queues: map[backend.TopicID]*queue{}}
}

// Append stores one or more records in their order, and returns their offsets once they are durable. It checks no rights, and keeps no
// reference. With an error it returns the offsets of those that are known to be stored. If the error is a *kerr.Error that is not
// retriable, the others are not stored; otherwise they may be.
func (p *Producer) Append(ctx context.Context, r Request) ([]Span, error) {
	limit := MaxSize(r.Topic)
	total := 0
	for i := range r.Records {
		size := r.Records[i].Size()
		if size > limit {
			return nil, fmt.Errorf("record %d has %d bytes, and the topic's max.message.bytes allows %d (%w)", i+1, size, limit, kerr.MessageTooLarge)
		}
		total += size
	}
	if r.ID == nil && r.Partition == AnyPartition && total <= min(limit, smallRequestBytes) {
		return p.appendShared(ctx, r, total)
	}
	return p.appendAlone(ctx, r)
}

func (p *Producer) appendAlone(ctx context.Context, r Request) (spans []Span, _ error) {
	partition := p.partitionOf(r)
	for records := r.Records; len(records) > 0; {
		count, size := cutBatch(records, min(MaxSize(r.Topic), batchBytes))
		b := pendingBatch{topic: r.Topic.ID, partition: partition, records: records[:count], size: size}
		if r.ID != nil {
			if !p.identified.Allow() {
				return spans, ErrTooManyIDs
			}
			b.id = nextID(r.ID, len(spans))
		}
		first, err := p.send(ctx, b)
		if err != nil {
			return spans, err
		}
		spans = append(spans, Span{Partition: partition, First: first, End: first + int64(count)})
		records = records[count:]
	}
	return spans, nil
}

func (p *Producer) partitionOf(r Request) int32 {
	count := uint32(len(r.Topic.Partitions))
	switch {
	case r.Partition != AnyPartition:
		return r.Partition
	case r.ID != nil:
		return int32(binary.BigEndian.Uint32(r.ID) % count)
	}
	for range count {
		if at := p.rotation.Add(1) % count; r.Topic.Partitions[at].Leader >= 0 {
			return int32(at)
		}
	}
	return 0
}

// cutBatch returns how many records, at least one, fit a size.
func cutBatch(records []Record, limit int) (count, size int) {
	for count < len(records) && (count == 0 || size+records[count].Size() <= limit) {
		size += records[count].Size()
		count++
	}
	return count, size
}

func nextID(id []byte, n int) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x/%d", id, n))
	return sum[:]
}

type pendingBatch struct {
	topic     backend.TopicID
	partition int32
	records   []Record
	size      int
	id        []byte
}

// encode makes 62 bits of an id the batch's producer id and epoch. The result is in buffer, which has room for it.
func (b *pendingBatch) encode(buffer []byte, nowMs int64) (batch.Batch, error) {
	options := batch.BuilderOptions{LeaderEpoch: -1}
	if b.id != nil {
		options.HasProducer = true
		options.ProducerID = producer.FirstOneTimeID + int64(binary.BigEndian.Uint64(b.id)%producer.FirstOneTimeID)
		options.ProducerEpoch = int16(binary.BigEndian.Uint16(b.id[8:]) >> 1)
	}
	builder := builders.Get().(*batch.Builder)
	builder.Reset(options)
	for _, r := range b.records {
		builder.Add(nowMs, r.Key, r.Value, r.Headers...)
	}
	encoded, err := builder.AppendTo(buffer[:0])
	if b.size <= batchBytes {
		builders.Put(builder)
	}
	return encoded, err
}

var builders = sync.Pool{New: func() any { return batch.NewBuilder(batch.BuilderOptions{}) }}

// send returns the offset of a batch. It tries again as long as that cannot store it twice.
func (p *Producer) send(ctx context.Context, b pendingBatch) (int64, error) {
	deadline := time.Now().Add(batchTimeout)
	for try := 0; ; try++ {
		buffer := p.o.Buffers.Get(batchOverhead + b.size)
		encoded, err := b.encode(buffer, p.o.Now().UnixMilli())
		if err != nil {
			return 0, err
		}
		answer := p.sendOnce(ctx, b, encoded, deadline)
		refusal := kerr.TypedErrorForCode(answer.ErrorCode)
		if refusal == nil {
			p.o.Buffers.Put(buffer) // after a failure, the connection to a leader may still refer to it
			return answer.BaseOffset, nil
		}
		isCollision := b.id != nil && (refusal == kerr.InvalidProducerEpoch || refusal == kerr.OutOfOrderSequenceNumber)
		if isCollision { // another request has the same producer id
			b.id = nextID(b.id, 0)
		}
		// The start of the log is unknown only if the batch has not reached it.
		isHarmless := b.id != nil || answer.LogStartOffset < 0
		mayRetry := isCollision || (refusal.Retriable && isHarmless)
		if !mayRetry || time.Now().After(deadline) || backoff.Sleep(ctx, retryPolicy.Delay(try)) != nil {
			return 0, explained(refusal, answer)
		}
	}
}

func explained(refusal *kerr.Error, answer kmsg.ProduceResponseTopicPartition) error {
	switch {
	case len(answer.ErrorRecords) > 0 && answer.ErrorRecords[0].ErrorMessage != nil:
		return fmt.Errorf("%s (%w)", *answer.ErrorRecords[0].ErrorMessage, refusal)
	case answer.ErrorMessage != nil:
		return fmt.Errorf("%s (%w)", *answer.ErrorMessage, refusal)
	}
	return refusal
}

func (p *Producer) sendOnce(ctx context.Context, b pendingBatch, encoded []byte, deadline time.Time) kmsg.ProduceResponseTopicPartition {
	t, exists := p.o.Topics().ByID(b.topic)
	if !exists || int(b.partition) >= len(t.Partitions) {
		return kmsg.ProduceResponseTopicPartition{ErrorCode: kerr.UnknownTopicOrPartition.Code}
	}
	leader := t.Partitions[b.partition].Leader
	if leader < 0 {
		return kmsg.ProduceResponseTopicPartition{ErrorCode: kerr.LeaderNotAvailable.Code, LogStartOffset: -1}
	}
	if leader == p.o.NodeID {
		return p.o.Broker.Produce(ctx, t, b.partition, encoded, deadline)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	request := &kmsg.ProduceRequest{
		Version: produceVersion, Acks: -1, TimeoutMillis: int32(time.Until(deadline).Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{TopicID: t.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.partition, Records: encoded}}}},
	}
	response, err := request.RequestWith(ctx, p.o.Peer(leader))
	if err == nil && (len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1) {
		err = errors.New("the leader has answered for other partitions")
	}
	if err != nil {
		return kmsg.ProduceResponseTopicPartition{ErrorCode: kerr.NetworkException.Code, ErrorMessage: new(err.Error())}
	}
	return response.Topics[0].Partitions[0]
}
