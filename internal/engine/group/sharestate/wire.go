package sharestate

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Between nodes a [State] travels in Kafka's ReadShareGroupState and WriteShareGroupState. StartOffset carries Next. Each page is
// one archived batch that covers it, followed by an available batch for each unfinished range. From meta.LevelRelease0120 on there are
// states of our own for failed ranges, and for those of State.GivenUp.
const (
	available int8 = 0
	archived  int8 = 4
	exhausted int8 = 16
	rejected  int8 = 17
	givenUp   int8 = 18
)

// unfinishedStates has the state of a range for each [Failure].
var unfinishedStates = []int8{NotFailed: available, Exhausted: exhausted, Rejected: rejected}

type wireBatch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch

// Batch is a state batch of either API.
type Batch interface {
	wireBatch | kmsg.ReadShareGroupStateResponseTopicPartitionStateBatch
}

// Batches encodes the pages of a state.
func Batches[B Batch](s State) (batches []B) {
	for page, ranges := range s.Pages {
		batches = append(batches, B(wireBatch{FirstOffset: page * PageSize, LastOffset: (page+1)*PageSize - 1, DeliveryState: archived}))
		for _, r := range ranges {
			batches = append(batches, B(wireBatch{FirstOffset: r.First, LastOffset: r.Last, DeliveryState: unfinishedStates[r.Failure], DeliveryCount: r.Deliveries}))
		}
	}
	for _, r := range s.GivenUp {
		batches = append(batches, B(wireBatch{FirstOffset: r.First, LastOffset: r.Last, DeliveryState: givenUp}))
	}
	return batches
}

// FromBatches decodes a state. It may not be valid.
func FromBatches[B Batch](next int64, batches []B) State {
	s := State{Next: next, Pages: map[int64][]Range{}}
	for _, batch := range batches {
		b := wireBatch(batch)
		page, r := b.FirstOffset/PageSize, Range{First: b.FirstOffset, Last: b.LastOffset, Deliveries: b.DeliveryCount}
		switch failure := slices.Index(unfinishedStates, b.DeliveryState); {
		case failure >= 0:
			r.Failure = Failure(failure)
			s.Pages[page] = append(s.Pages[page], r)
		case b.DeliveryState == givenUp:
			s.GivenUp = append(s.GivenUp, r)
		default:
			s.Pages[page] = nil
		}
	}
	return s
}
