package objecttopic

import (
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// A log accepts any sequence from a producer that it does not know, since that producer may have expired. With writes in the zone,
// this would let a new producer's second batch overtake its first:
//
//  1. The producer sends batch A, with sequence 0, to its proxy, which is gathering it or has just died.
//  2. Metadata names another node. Java's producer does not wait for A's answer, and sends batch B there.
//  3. The leader stores B, and refuses A as out of order. The producer sends A again in a new epoch, after B.
//
// No proxy can prevent that, since none sees both batches. So the leader refuses B once, with an error that producers retry. Java's
// producer retries a batch only when all earlier ones are answered, and others retry them in order on one connection. So if B comes
// again and the producer is still unknown, no batch is before it. A producer that has expired pays with one retry.

var errMayOvertake = fmt.Errorf("%w: the producer is new to this partition, and its earlier batches may still be on their way",
	partition.ErrNotLeader)

// mayHaveProxies reports whether a producer can be sent to another node than the leader. It ignores the setting for writes in the
// zone, because turning that off is one way to change the node.
func mayHaveProxies(view *meta.State) bool {
	for b := range view.Brokers() {
		if b.Rack != "" {
			return true
		}
	}
	return false
}

// maxRefusedBatches bounds a partition's memory. To forget a batch, here or with a new leader, only costs another retry.
const maxRefusedBatches = 1024

// refusedBatches are those that were answered with [errMayOvertake]. The zero value is ready.
type refusedBatches struct {
	batches map[batchID]bool
}

type batchID struct {
	producer int64
	epoch    int16
	sequence int32
}

// isRetry reports whether a batch was refused before, and otherwise notes that it is refused now.
func (r *refusedBatches) isRetry(h batch.Header) bool {
	id := batchID{producer: h.ProducerID, epoch: h.ProducerEpoch, sequence: h.BaseSequence}
	if r.batches[id] {
		delete(r.batches, id)
		return true
	}
	if r.batches == nil {
		r.batches = map[batchID]bool{}
	}
	if len(r.batches) >= maxRefusedBatches {
		for arbitrary := range r.batches {
			delete(r.batches, arbitrary)
			break
		}
	}
	r.batches[id] = true
	return false
}
