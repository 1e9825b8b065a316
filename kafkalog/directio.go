package kafkalog

import (
	"errors"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/kafkalog/internal/direct"
	"github.com/tidemark-io/tidemark/vfs"
)

// segmentSpace is what Preallocate and DirectIO have done to the active segment. It belongs to the writer.
type segmentSpace struct {
	reserved bool // blocks were asked for, successfully or not
	padded   bool // the file may be longer than its batches
	buffered bool // the file system refused direct I/O
}

// prepareWrite applies Preallocate and DirectIO to the active segment, whose tail is held. Where the file system refuses
// either, the log does without.
func (l *Log) prepareWrite(c *Config, s *segment) error {
	if (s.space.reserved && !c.Preallocate) || (s.space.padded && !c.DirectIO) {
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
			_ = t.file.Truncate(size) // frees a partial reservation, as sealing will
		}
	}
	if !c.DirectIO || s.space.buffered || l.mu.stage.bytes < c.DirectMinBytes {
		return nil
	}
	if t.direct == nil {
		err := errors.ErrUnsupported
		if l.env.direct != nil {
			t.direct, err = l.env.direct.OpenDirect(s.file.Path())
		}
		if err != nil {
			l.env.events.Fallback(FallbackEvent{File: s.file.Path(), Feature: "direct I/O", Err: err})
			if err := t.queue.Drain(); err != nil { // its padding would overwrite the next append
				return err
			}
			s.space.buffered = true
			s.cache.Store(nil)
			return nil
		}
	}
	s.space.padded = true
	if s.cache.Load() == nil {
		cache, err := direct.NewTail(t.file, size, int(c.TailCacheBytes))
		if err != nil {
			return &ReadError{Path: s.file.Path(), Position: size, Err: err}
		}
		s.cache.Store(cache)
	}
	return nil
}

// writeCached writes what is staged through the tail cache of the active segment.
func (l *Log) writeCached(c *Config, s *segment, cache *direct.Tail) error {
	st, t := l.mu.stage, &l.mu.tail
	file := t.direct
	if st.bytes < c.DirectMinBytes {
		file = t.file
	}
	s.directEnd.Store(s.size.Load() + st.bytes) // a small write too, since it may share a queued direct one
	if slices.ContainsFunc(st.batches, func(b staged) bool { return !b.item.Options.Queue }) {
		return cache.Append(file, st.buffers, int(st.bytes))
	}
	t.queue = cache
	return cache.Enqueue(file, st.buffers, int(st.bytes), func(err error) error {
		// The append was acknowledged and cannot be rolled back, so this is as final as a failed fsync.
		err = &IOError{Op: logerr.OpSync, Path: s.file.Path(), Err: err}
		l.fail(err)
		return err
	})
}

// releaseSpace cuts padding and reserved blocks off the active segment, and drops its tail cache.
func (l *Log) releaseSpace(s *segment) error {
	if !s.space.reserved && !s.space.padded {
		return nil
	}
	if err := l.mu.tail.queue.Drain(); err != nil {
		return err
	}
	s.cache.Store(nil)
	s.space.reserved, s.space.padded = false, false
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
