package producer

import (
	"github.com/tidemark-io/tidemark/batch"
)

// NarrowWindow is a producer of which fewer batches are remembered than the log may hold.
type NarrowWindow struct {
	epoch  int16
	below  int64   // first offset of the oldest batch that is remembered
	before []Batch // found in the log, oldest first
}

// Add takes a batch in, behind those before it.
func (w *NarrowWindow) Add(h *batch.Header) {
	if h.ProducerEpoch != w.epoch || h.BaseSequence < 0 || h.LastOffset() >= w.below {
		return
	}
	if len(w.before) == MaxRetainedBatches {
		copy(w.before, w.before[1:])
		w.before = w.before[:MaxRetainedBatches-1]
	}
	w.before = append(w.before, retained(h))
}

// MaybeStored reports whether the batch has sequences before the remembered ones of its producer, so that the log may
// hold it.
func (p *State) MaybeStored(h *batch.Header) bool {
	e := p.Producers[h.ProducerID]
	if e == nil || h.ProducerEpoch != e.Epoch || h.BaseSequence < 0 || !e.isNarrow() {
		return false
	}
	// Sequences wrap, so the distance tells what lies behind.
	const half = 1 << 30
	return batch.DecrementSequence(e.Batches[0].firstSequence(), h.BaseSequence) < half
}

// isNarrow reports whether batches may have been forgotten that the window has room for.
func (e *Entry) isNarrow() bool {
	return e.Retained > 0 && e.Retained < MaxRetainedBatches && e.Batches[0].firstSequence() > 0
}

// NarrowWindows returns the producers of which more could be remembered.
func (p *State) NarrowWindows() map[int64]*NarrowWindow {
	narrow := make(map[int64]*NarrowWindow)
	for id, e := range p.Producers {
		if e.isNarrow() {
			narrow[id] = &NarrowWindow{epoch: e.Epoch, below: e.Batches[0].FirstOffset()}
		}
	}
	return narrow
}

// Widen puts batches before the remembered ones, as long as their sequences lead up to them. It is done once for a state.
func (p *State) Widen(found map[int64]*NarrowWindow) {
	for id, w := range found {
		e := p.Producers[id]
		if e == nil || e.Epoch != w.epoch || e.Retained == 0 || e.Batches[0].FirstOffset() != w.below {
			continue
		}
		for i := len(w.before) - 1; i >= 0 && e.Retained < MaxRetainedBatches; i-- {
			if !batch.SequenceFollows(w.before[i].LastSequence, e.Batches[0].firstSequence()) {
				break
			}
			copy(e.Batches[1:], e.Batches[:e.Retained])
			e.Batches[0] = w.before[i]
			e.Retained++
		}
	}
	p.Widened = true
}
