package kafkalog

import (
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// LastStable returns the offset below which a reader of committed records may read, given the high watermark: no
// transaction below it is open, or ended by a marker that the high watermark has not passed. What the high watermark
// has passed is forgotten, so it must not decrease except by a truncation. It waits for no I/O.
func (l *Log) LastStable(highWatermark int64) int64 {
	highWatermark = min(highWatermark, l.end.Load())
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.LastStable(highWatermark, l.LogStart())
}

// FirstUnstable returns the first offset of the earliest transaction that is open or whose marker no high watermark has
// passed yet, the log end if there is none. Readers use [Log.LastStable]. It waits for no I/O.
func (l *Log) FirstUnstable() int64 {
	l.producers.Lock()
	defer l.producers.Unlock()
	if first, found := l.producers.state.FirstUnstable(l.LogStart()); found {
		return first
	}
	return l.end.Load()
}

// AbortedInRange returns the aborted transactions that overlap the offsets [start, end), in the order of their markers.
// It does not wait for an append, and blocks on the device. Errors are of class [ErrStorage].
func (l *Log) AbortedInRange(start, end int64) ([]AbortedTxn, error) {
	for {
		if err := l.open(); err != nil {
			return nil, err
		}
		v := l.view.Load()
		all, err := v.aborted(start, end)
		if !l.viewChanged(v, err) {
			return all, err
		}
	}
}

func (v *view) aborted(start, end int64) ([]AbortedTxn, error) {
	var all []AbortedTxn
	for _, s := range v.segments[v.find(start):] {
		var done bool
		var err error
		if all, done, err = s.txns.Collect(all, start, end); err != nil || done {
			return all, err
		}
	}
	return all, nil
}

// ActiveProducers returns every producer for which the log holds state, in ascending order of id. It
// waits for no I/O.
func (l *Log) ActiveProducers() []ActiveProducer {
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.Active()
}

// RemoveExpiredProducers forgets the producers without an open transaction whose last batch or marker is at least
// expiration before now. Such a producer may continue with any sequence. Verification guards of that age are dropped too.
func (l *Log) RemoveExpiredProducers(now time.Time, expiration time.Duration) {
	l.producers.Lock()
	defer l.producers.Unlock()
	before := len(l.producers.state.Producers)
	l.producers.state.Expire(now.UnixMilli(), expiration.Milliseconds())
	if len(l.producers.state.Producers) < before {
		l.beyondRecords.Store(true)
	}
}

// ProducerStateEntry returns the state of one producer, as a snapshot would contain it. It waits for no I/O.
func (l *Log) ProducerStateEntry(producerID int64) (ProducerSnapshotEntry, bool) {
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.Entry(producerID)
}

// ProducerStateSnapshot returns what a snapshot taken now would contain, in ascending order of producer id. It
// waits for no I/O.
func (l *Log) ProducerStateSnapshot() []ProducerSnapshotEntry {
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.SnapshotEntries()
}

// RecoveredProducers returns the state of every producer, with the batches whose retries the log recognises, in
// ascending order of producer id. After a reopen these are the last batch and those after the snapshot. It waits for no
// I/O.
func (l *Log) RecoveredProducers() []RecoveredProducer {
	l.producers.Lock()
	defer l.producers.Unlock()
	return l.producers.state.Recovered()
}

// TakeProducerSnapshot writes the producers' state at the log end, durably. A later [Open] has those producers, unless a
// crash has cost records below it. It does nothing if that snapshot already exists, or if the log ends at its start.
// It waits for the background flush, and blocks on the device. Errors are of class [ErrStorage].
func (l *Log) TakeProducerSnapshot() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	if l.end.Load() <= l.LogStart() {
		return nil // Open deletes such a snapshot
	}
	// Right after a roll, the background flush writes this snapshot.
	if err := l.env.roll.drain(&l.rollJobs); err != nil {
		return err
	}
	if unwritten, err := l.retrySealed(); err != nil || unwritten != nil {
		return errors.Join(err, unwritten)
	}
	if l.hasUnsyncedCutBelow(l.end.Load()) {
		if err := l.syncCut(); err != nil {
			return err
		}
	}
	return l.takeSnapshotLocked(l.snapshots.Publish)
}

// takeSnapshotLocked lets publish write a snapshot of the producers at the log end, if there is something new to say.
func (l *Log) takeSnapshotLocked(publish func(offset int64, data []byte) error) error {
	if err := l.settle(); err != nil {
		return err
	}
	if base := l.view.Load().active().base; l.end.Load() == base && l.flushed.Load() < base {
		return nil // a boundary snapshot, which only the background flush may write
	}
	l.producers.Lock()
	l.producers.state.SetEnd(l.end.Load())
	last := l.producers.state.LastSnap
	offset, data, due := l.producers.state.Capture()
	l.producers.Unlock()
	if !due {
		return nil
	}
	if err := publish(offset, data); err != nil {
		l.producers.Lock()
		l.producers.state.LastSnap = last
		l.producers.Unlock()
		return err
	}
	return nil
}

// captureSnapshot returns the bytes of the boundary snapshot of a segment that is about to begin at base; nil if there
// is one already. It counts as taken.
func (l *Log) captureSnapshot(base int64) []byte {
	l.producers.Lock()
	defer l.producers.Unlock()
	l.producers.state.SetEnd(base)
	_, data, due := l.producers.state.Capture()
	if !due {
		return nil
	}
	return data
}

// snapshotSize bounds the bytes that captureSnapshot returns.
func (l *Log) snapshotSize() int64 {
	l.producers.Lock()
	defer l.producers.Unlock()
	return producer.SnapshotHeaderSize + producer.SnapshotEntrySize*int64(len(l.producers.state.Producers))
}

// rebuildProducers makes the producers what the records below the log end make them. If that fails they stay as they
// are and it is retried before the next append. The writer's lock is held.
func (l *Log) rebuildProducers() error {
	l.mu.rebuildOwed = true
	v, end := l.view.Load(), l.end.Load()
	state := producer.NewState()
	err := producer.Rebuild(state, l.snapshots, producer.RebuildOptions{
		End: end, LogStart: v.start, Bases: v.bases(), NowMs: l.env.nowMs(),
		ExpirationMs: l.config.Load().ProducerExpirationMs, NoSnapshotAtEnd: l.hasUnsyncedCutBelow(end),
		Replay: func(base, from int64) error { return v.segments[v.find(base)].replay(state, from, end) },
	})
	if err != nil {
		return err
	}
	l.producers.Lock()
	l.producers.state = state
	l.producers.Unlock()
	l.mu.rebuildOwed = false
	return nil
}

func (v *view) bases() []int64 {
	bases := make([]int64, len(v.segments))
	for i, s := range v.segments {
		bases[i] = s.base
	}
	return bases
}

// replay lets the state take in the batches of the segment from the one that holds or follows from, up to end. Only
// headers are read, and control batches.
func (s *segment) replay(state *producer.State, from, end int64) error {
	r, err := s.reader()
	if err != nil {
		return err
	}
	defer r.close()
	walk, err := r.walkFrom(from)
	if err != nil {
		return err
	}
	defer walk.close()
	for {
		at := walk.position
		h, found, err := walk.next()
		if err != nil || !found || h.BaseOffset >= end {
			return err
		}
		if h.LastOffset() < from {
			continue
		}
		if err := r.replayBatch(state, &h, at); err != nil {
			return err
		}
	}
}

// replayBatch takes in one batch. What the log holds is not refused any more: a batch that contradicts the state, or a
// control record that does not decode, changes nothing. But a batch that may end a transaction must have a right checksum.
func (r *segmentReader) replayBatch(state *producer.State, h *batch.Header, at int64) (err error) {
	var b batch.Batch
	switch {
	case h.IsControl() || (h.Size() == markerBytes && len(state.Ongoing) > 0):
		b, err = r.readVerified(nil, h, at)
	case h.HasProducer():
		b = make(batch.Batch, batch.HeaderSize) // all that replay looks at in a data batch
		err = r.readAt(b, at)
	}
	if err != nil {
		return err
	}
	if !h.HasProducer() {
		state.SetEnd(h.NextOffset())
		return nil
	}
	if _, _, err := state.Replay(b); err != nil {
		state.SetEnd(h.NextOffset())
	}
	return nil
}
