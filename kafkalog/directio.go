package kafkalog

import (
	"errors"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/vfs"
)

// segmentSpace is what lies beyond the records of the active segment, and how it is written. It belongs to the writer.
type segmentSpace struct {
	reserved bool // Preallocate has asked for blocks, successfully or not
	padded   bool // the file may be longer than its batches
	buffered bool // the file system refused direct I/O
	ahead    reservation
}

// hasStaleSpace reports whether the file has blocks or padding of a setting that was turned off.
func (s *segment) hasStaleSpace(c *Config) bool {
	return (s.space.reserved && !c.Preallocate) || (s.space.padded && !c.DirectIO)
}

// prepareWrite applies Preallocate and DirectIO to the active segment, whose tail is held. Where the file system refuses
// either, the log does without.
func (l *Log) prepareWrite(c *Config, s *segment) error {
	if s.hasStaleSpace(c) {
		if err := l.releaseSpace(s); err != nil {
			return err
		}
	}
	t, size := &l.mu.tail, s.size.Load()
	if c.Preallocate && !s.space.reserved && size < c.SegmentBytes {
		s.space.reserved = true
		err := errors.ErrUnsupported
		if p, ok := t.file.(vfs.Preallocator); ok {
			err = p.Preallocate(size, c.SegmentBytes-size)
		}
		if err != nil {
			l.env.events.Fallback(FallbackEvent{File: s.file.Path(), Feature: "preallocation", Err: err})
			if err := s.dropTail(); err != nil {
				return err
			}
			s.space.ahead = reservation{}
			_ = t.file.Truncate(size) // frees a partial reservation, as sealing will
		}
	}
	if !c.DirectIO || t.direct != nil || s.space.buffered || l.mu.stage.bytes < c.DirectMinBytes {
		return nil
	}
	err := errors.ErrUnsupported
	if l.env.direct != nil {
		t.direct, err = l.env.direct.OpenDirect(s.file.Path())
	}
	if err == nil {
		return nil
	}
	s.space.buffered = true
	l.env.events.Fallback(FallbackEvent{File: s.file.Path(), Feature: "direct I/O", Err: err})
	return s.dropTail()
}

// releaseSpace drops the tail of the active segment, and cuts padding and reserved blocks off its file.
func (l *Log) releaseSpace(s *segment) error {
	if err := s.dropTail(); err != nil {
		return err
	}
	if !s.space.reserved && !s.space.padded {
		l.freeReservation(s)
		return nil
	}
	s.space = segmentSpace{buffered: s.space.buffered}
	s.dirty, l.mu.trimOwed = true, true
	return l.trimActive()
}

// TryAppendVerbatimGroup appends the batches with one direct write, all or none, and leaves their bytes alone. It is false, and
// writes nothing, if they need individual appends: unless the active segment is being written with DirectIO and has room for
// them; above 1 MiB; with transactions, a new leader epoch, a frontier, stamps, scheduled delivery, append time or a flush
// policy; or if [Log.AppendVerbatim] would refuse one or find it a duplicate. An error is of class [ErrStorage], and the log is
// unchanged.
func (l *Log) TryAppendVerbatimGroup(batches []batch.Batch, o AppendOptions) (results []Appended, ok bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, now := l.config.Load(), l.env.nowMs()
	if len(batches) == 0 || !c.DirectIO || c.ScheduledDelivery || c.LogAppendTime || c.flushesOnAppend() ||
		l.view.Load().active().cache.Load() == nil || l.mu.stamps.source != nil || l.mu.frontier > l.end.Load() ||
		l.startsEpoch(l.epochOf(o)) || l.writable() != nil || l.settle() != nil {
		return nil, false, nil
	}
	st := l.beginStage()
	defer l.endStage()
	st.end = l.end.Load()
	items := make([]GroupItem, len(batches))
	for i, b := range batches {
		items[i] = GroupItem{Batch: b, Options: o, At: NextOffset, Verbatim: true}
		if !l.stageOrdinary(c, now, &items[i]) {
			l.undoProducers()
			st.clear()
			return nil, false, nil
		}
	}
	l.writeStaged(c)
	for i := range items {
		if items[i].Err != nil {
			return nil, true, items[i].Err
		}
		results = append(results, items[i].Result)
	}
	return results, true, nil
}

// stageOrdinary stages a batch if it can share the write of those before it.
func (l *Log) stageOrdinary(c *Config, now int64, it *GroupItem) bool {
	st := l.mu.stage
	h, err := checkAppend(it.Batch)
	if err != nil || h.IsTransactional() || h.IsControl() || st.bytes+int64(h.Size()) > stageBytes ||
		st.end >= math.MaxInt64-int64(h.LastOffsetDelta) {
		return false
	}
	h.BaseOffset, h.LeaderEpoch = st.end, l.epochOf(it.Options)
	b := staged{header: h, item: it, stamp: -1}
	if roll, err := l.mustRoll(c, now, &h); roll || err != nil || l.admit(&b) != nil || it.Result.Duplicate {
		return false
	}
	l.stageBatch(c, now, &b)
	return it.Err == nil
}
