package kafkalog

import (
	"errors"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// A client may have five batches of a producer under way when the server stops, all of them in the log and none of them
// answered. It sends them again, the oldest first. But a snapshot keeps only the last batch of a producer, so after the
// next start the first of these would be refused as out of order, and the client would give the records up or write them
// a second time under a new epoch. So before a batch is refused that way, the batches before the remembered ones are
// looked for in the log itself: once after each start, in the headers of the records that were written last.

// widenBytes is how far back from the log end batches are looked for: three times what five of the largest batches that
// a topic takes by default are, so that other producers may have written in between.
const widenBytes = 16 << 20

// checkProducer is check of the producer state, for a batch that was not appended yet. The writer's lock is held. It may
// read headers of the log, which blocks on the device, but only the first time that a batch would be refused after the
// log was opened, truncated or reset.
func (l *Log) checkProducer(h *batch.Header, origin Origin) (stored producer.Batch, duplicate bool, err error) {
	stored, duplicate, narrow, err := l.checkNarrow(h, origin)
	if narrow == nil {
		return stored, duplicate, err
	}
	if err := l.widenWindows(narrow); err != nil {
		return producer.Batch{}, false, err
	}
	stored, duplicate, _, err = l.checkNarrow(h, origin)
	return stored, duplicate, err
}

// checkNarrow checks a batch. It also returns the producers that could be known better if that might change the answer.
func (l *Log) checkNarrow(h *batch.Header, origin Origin) (producer.Batch, bool, map[int64]*producer.NarrowWindow, error) {
	l.producers.Lock()
	defer l.producers.Unlock()
	state := l.producers.state
	stored, duplicate, err := state.Check(h, origin)
	if !errors.Is(err, ErrOutOfOrderSequence) || state.Widened || !state.MaybeStored(h) {
		return stored, duplicate, nil, err
	}
	return stored, duplicate, state.NarrowWindows(), err
}

// widenWindows looks for older batches of the producers and lets the state remember them.
func (l *Log) widenWindows(narrow map[int64]*producer.NarrowWindow) error {
	v := l.view.Load()
	first := len(v.segments) - 1
	bytes := v.segments[first].size.Load()
	for ; first > 0 && bytes < widenBytes; first-- {
		bytes += v.segments[first-1].size.Load()
	}
	skip := max(0, bytes-widenBytes)
	for _, s := range v.segments[first:] {
		if err := s.collectBatches(skip, narrow); err != nil {
			return err
		}
		skip = 0
	}
	l.producers.Lock()
	defer l.producers.Unlock()
	l.producers.state.Widen(narrow)
	return nil
}

// collectBatches adds the batches of the segment from about a position on. Damage that readers will meet ends the walk.
func (s *segment) collectBatches(position int64, narrow map[int64]*producer.NarrowWindow) error {
	r, err := s.reader()
	if err != nil {
		return err
	}
	defer r.close()
	from := s.base
	if position > 0 {
		entry, found, err := s.index.UpperBound(position)
		if err != nil && !unusableIndex(err) {
			return err
		}
		if found {
			from = entry.Offset
		}
	}
	walk, err := r.walkFrom(from)
	if err != nil {
		return err
	}
	defer walk.close()
	for {
		h, found, err := walk.next()
		if err != nil || !found {
			return ignoreUnusable(err)
		}
		if w := narrow[h.ProducerID]; w != nil && h.Magic == batch.Magic && !h.IsControl() {
			w.Add(&h)
		}
	}
}
