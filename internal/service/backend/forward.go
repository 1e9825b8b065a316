package backend

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Upstream is an ordered connection to a leader, for one goroutine. After its first failure it sends nothing more.
type Upstream interface {
	// Send queues a request, whose batches it copies and which it owns. It may wait for memory. The channel yields the leader's
	// response, or nil if the outcome is unknown. A request that is still queued when ctx ends, or at its deadline, fails the upstream.
	Send(ctx context.Context, f Forward) (<-chan *kmsg.ProduceResponse, error)
	// IsIdle reports whether all requests were answered so long ago that the leader may have closed the connection.
	IsIdle() bool
	// Close ends the upstream after the queued requests. It does not wait.
	Close()
}

// Forward is a request for an [Upstream].
type Forward struct {
	Request  *kmsg.ProduceRequest
	Deadline time.Time
	// Blocked says that the producer can send no more until it has the answer.
	Blocked bool
	// Unanswered says that the producer wants no answer. The request then outlives ctx, and a refusal fails the upstream.
	Unanswered bool
}

const (
	// StagedTag is the tagged field of a partition in Produce that has the place of its batch in the object store. It needs ClusterAction.
	StagedTag = 0x544d62
	// ForwardedTag marks a Produce request of a proxy. Its value is 1 if the producer is blocked, and otherwise 0.
	ForwardedTag = 0x544d63
	// ProducerTag has the [producerKey] in such a request. A proxy of release 0.9.0 sends none.
	ProducerTag = 0x544d65
	// FirstTaggedProduce is the first version with tagged fields.
	FirstTaggedProduce = 9
)

// tagged returns the value of a tagged field, or nil.
// Tagged returns the value of a tagged field, or nil.
func Tagged(tags *kmsg.Tags, wanted uint32) (found []byte) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			found = value
		}
	})
	return found
}

// RelayTag is the tagged field of DescribeCluster that holds the request and the result of [Relay.Answer]. It needs ClusterAction.
const RelayTag = 0x544d60

// GenerationTag is the tagged field of a partition in a follower's Fetch response that has [partition.Read].Generation, in 8 bytes.
const GenerationTag = 0x544d68

// GenerationOf returns the [partition.Read].Generation of a leader's response to a follower.
func GenerationOf(p *kmsg.FetchResponseTopicPartition) uint64 {
	value := Tagged(&p.UnknownTags, GenerationTag)
	if len(value) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}
