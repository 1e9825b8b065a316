package producer

import (
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
)

// Restore is the inverse of [State.Recovered]. It returns the state of a log that ends at end, or an error if no such log
// can have these producers.
func Restore(producers []RecoveredProducer, end int64) (*State, error) {
	p := NewState()
	for _, r := range producers {
		e := &Entry{Epoch: r.ProducerEpoch, CoordinatorEpoch: r.CoordinatorEpoch, LastTimestamp: r.Timestamp, TxnFirst: r.TxnFirstOffset}
		for _, b := range r.Earlier {
			e.remember(Batch{
				LastSequence: b.LastSequence, OffsetDelta: int32(b.LastOffset - b.FirstOffset), LastOffset: b.LastOffset, Timestamp: b.Timestamp,
			})
		}
		if r.LastOffset >= 0 {
			e.remember(Batch{LastSequence: r.LastSequence, OffsetDelta: r.OffsetDelta, LastOffset: r.LastOffset, Timestamp: r.Timestamp})
		}
		if reason := e.Implausible(end); reason != "" {
			return nil, fmt.Errorf("the state of producer %d does not fit a log that ends at %d: %s", r.ProducerID, end, reason)
		}
		p.Producers[r.ProducerID] = e
		if e.TxnFirst >= 0 {
			p.Begin(OpenTxn{First: e.TxnFirst, ProducerID: r.ProducerID})
		}
	}
	return p, nil
}

// Remember adds a batch without a transaction that the log holds in another form than Kafka's.
func (p *State) Remember(producerID int64, epoch int16, firstSequence int32, b Batch) {
	e, _ := p.edit(producerID)
	e.enter(epoch)
	b.LastSequence = batch.IncrementSequence(firstSequence, b.OffsetDelta)
	e.remember(b)
	e.LastTimestamp = b.Timestamp
}
