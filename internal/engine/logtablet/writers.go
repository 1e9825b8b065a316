package logtablet

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// WindowSize is how many batches of each writer are recognised when they are sent again.
const WindowSize = 5

const producerBits = 48

// WriterID packs a Kafka producer id, which is below 2^48, and its epoch.
func WriterID(producerID int64, epoch int16) int64 { return int64(epoch)<<producerBits | producerID }

// SplitWriterID is the inverse of [WriterID].
func SplitWriterID(id int64) (producerID int64, epoch int16) {
	return producerOf(id), int16(id >> producerBits)
}

func producerOf(writerID int64) int64 { return writerID & (1<<producerBits - 1) }

// window holds a writer's newest batches. The zero value is an unknown writer. It is never changed in place.
type window struct {
	id           int64
	rowSequenced bool
	batches      []entry // oldest first
	// replayed is set while the window comes from the log alone, see [Tablet.Skip].
	replayed bool
}

type entry struct {
	sequence, delta int32
	base, timestamp int64
}

func (w window) newest() entry { return w.batches[len(w.batches)-1] }

func (w window) lastSequence() int32 {
	if w.rowSequenced {
		return (w.newest().sequence + w.newest().delta) & math.MaxInt32
	}
	return w.newest().sequence
}

// gap returns how many sequence numbers lie between the window and sequence; negative if it is not ahead.
func (w window) gap(sequence int32) int32 { return (sequence - w.lastSequence() - 1) << 1 >> 1 }

func (t *Tablet) expired(w window, now int64) bool {
	return len(w.batches) == 0 || now-w.newest().timestamp > t.o.WriterTTL.Milliseconds()
}

func (t *Tablet) maySkip() bool { return t.o.Changelog && !t.o.NeverSkips }

// check decides on a stamped batch. It returns the first outcome of a duplicate, and nil for a batch to append.
func (t *Tablet) check(w window, h arrowbatch.Header) (*Appended, error) {
	switch {
	case t.expired(w, h.Timestamp):
		return nil, nil
	case h.WriterID < w.id:
		return nil, fmt.Errorf("%w: writer %d has epoch %d, not %d", ErrWriterFenced, producerOf(w.id), w.id>>producerBits, h.WriterID>>producerBits)
	case h.RowSequenced != w.rowSequenced:
		return nil, fmt.Errorf("%w: writer %d mixes row and batch sequences", ErrInvalid, producerOf(w.id))
	case h.WriterID > w.id && h.RowSequenced && h.Sequence != 0:
		return nil, fmt.Errorf("%w: writer %d starts a new epoch at %d, not 0", ErrOutOfOrderSequence, producerOf(w.id), h.Sequence)
	case h.WriterID > w.id:
		return nil, nil
	}
	for _, e := range w.batches {
		if e.sequence == h.Sequence && (!w.rowSequenced || e.delta == h.Rows-1) {
			return &Appended{First: e.base, Last: e.base + int64(e.delta), Timestamp: e.timestamp, Duplicate: true}, nil
		}
	}
	// Skipped batches are not in the log, so a changelog's replayed window can lack them, at its end or inside it.
	switch gap := w.gap(h.Sequence); {
	case gap == 0, t.maySkip() && w.replayed && gap > 0:
		return nil, nil
	case t.maySkip() && gap < 0 && gap >= -WindowSize:
		return &Appended{First: h.BaseOffset, Last: h.BaseOffset - 1, Timestamp: h.Timestamp, Duplicate: true}, nil
	}
	return nil, fmt.Errorf("%w: writer %d sent %d, its last is %d", ErrOutOfOrderSequence, producerOf(w.id), h.Sequence, w.lastSequence())
}

// extend returns the window after an accepted batch.
func (t *Tablet) extend(w window, h arrowbatch.Header) window {
	next := window{id: h.WriterID, rowSequenced: h.RowSequenced, batches: make([]entry, 0, WindowSize)}
	if !t.expired(w, h.Timestamp) && w.id == h.WriterID && (t.maySkip() || w.gap(h.Sequence) == 0) {
		next.batches = append(next.batches, w.batches[max(0, len(w.batches)-WindowSize+1):]...)
	}
	next.batches = append(next.batches, entry{h.Sequence, h.Rows - 1, h.BaseOffset, h.Timestamp})
	return next
}

// Writer is the state of an idempotent writer.
type Writer struct {
	// ID includes the epoch, see [SplitWriterID].
	ID           int64
	LastSequence int32
	// LastTimestamp is the commit time of its newest batch, in ms since 1970.
	LastTimestamp int64
}

// Writers returns the writers that have not expired, ordered by id.
func (t *Tablet) Writers() []Writer {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all []Writer
	now := t.clock()
	for _, w := range t.writers {
		if !t.expired(w, now) {
			all = append(all, Writer{w.id, w.lastSequence(), w.newest().timestamp})
		}
	}
	slices.SortFunc(all, func(a, b Writer) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
