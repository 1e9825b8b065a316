package backend

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
)

// Upstream is an ordered connection to a leader, for one goroutine. After its first failure it sends nothing more.
type Upstream interface {
	// Send queues a request, whose batches it copies and which it owns. It may wait for memory. The channel yields the leader's
	// response, or nil if the outcome is unknown. A request that is still queued when ctx or its timeout ends fails the upstream.
	// The leader appends no batch after that timeout.
	Send(ctx context.Context, f Forward) (<-chan *kmsg.ProduceResponse, error)
	// IsIdle reports whether all requests were answered so long ago that the leader may have closed the connection.
	IsIdle() bool
	// Close ends the upstream after the queued requests. It does not wait.
	Close()
}

// Forward is a request for an [Upstream].
type Forward struct {
	Request *kmsg.ProduceRequest
	// Connected is when this node accepted the producer's connection, and Arrived when it read the request.
	Connected, Arrived time.Time
	// Timeout is how long after sending the request the producer may give up on it.
	Timeout time.Duration
	// Blocked says that the producer can send no more until it has the answer.
	Blocked bool
	// Unanswered says that the producer wants no answer. The request then outlives ctx, and a refusal fails the upstream.
	Unanswered bool
}

// FirstTaggedProduce is the first version with tagged fields.
const FirstTaggedProduce = 9

// Tagged returns the value of a tagged field, or nil.
func Tagged(tags *kmsg.Tags, wanted uint32) (found []byte) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			found = value
		}
	})
	return found
}

// GenerationOf returns the [partition.Read].Generation of a leader's response to a follower.
func GenerationOf(p *kmsg.FetchResponseTopicPartition) uint64 {
	value := Tagged(&p.UnknownTags, kafkaext.GenerationTag)
	if len(value) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}
