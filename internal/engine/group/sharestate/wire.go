package sharestate

import "github.com/twmb/franz-go/pkg/kmsg"

// Between nodes a [State] travels in Kafka's ReadShareGroupState and WriteShareGroupState. StartOffset carries Next. Each page is
// one archived batch that covers it, followed by an available batch for each unfinished range.
const (
	available int8 = 0
	archived  int8 = 4
)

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
			batches = append(batches, B(wireBatch{FirstOffset: r.First, LastOffset: r.Last, DeliveryState: available, DeliveryCount: r.Deliveries}))
		}
	}
	return batches
}

// FromBatches decodes a state. It may not be valid.
func FromBatches[B Batch](next int64, batches []B) State {
	s := State{next, map[int64][]Range{}}
	for _, batch := range batches {
		b := wireBatch(batch)
		if page := b.FirstOffset / PageSize; b.DeliveryState == available {
			s.Pages[page] = append(s.Pages[page], Range{b.FirstOffset, b.LastOffset, b.DeliveryCount})
		} else {
			s.Pages[page] = nil
		}
	}
	return s
}
