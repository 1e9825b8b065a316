package kafkalog

import (
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/kafkalog/internal/tails"
	"github.com/tidemark-io/tidemark/vfs"
)

// The end of the active segment may be in memory, as a [tails.Tail], and reach the file later. Whatever syncs, cuts, seals or links
// the file drains that tail first. An append that is written without the tail drops it first, so a tail always ends where its
// segment does.

const (
	// A reservation doubles while each is used up within reservationTime, and is halved otherwise. So a busy log gets large extents
	// with few calls, and thousands of quiet ones hold little of the disk.
	minReservation  = 64 << 10
	maxReservation  = 32 << 20
	reservationTime = 10 * time.Second

	// idleReservation is how much of its reservation an idle log may keep.
	idleReservation = 256 << 10
)

// reservation is the disk blocks beyond the end of a file that let its queued bytes be written on a full disk.
type reservation struct {
	end           int64 // position up to which blocks are reserved
	step          int64 // bytes that were last asked for beyond an append; 0 if none ever were
	at            time.Time
	isUnsupported bool
}

// WriteQueued returns when the file has the appends that were queued before the call; see [AppendOptions].Queue. It syncs nothing,
// and also works on a log that has failed, was fenced or is closed. An error is of class [ErrStorage], and final: the file lacks
// records.
func (l *Log) WriteQueued() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.view.Load().active().cache.Load().Drain() // it is remembered, also beyond the tail's end
	if lost := l.unwritten.Load(); lost != nil {
		return lost.err
	}
	return nil
}

// HasTailInMemory reports whether the newest bytes are in the memory of [EnvOptions].TailBytes. It does not wait.
func (l *Log) HasTailInMemory() bool {
	return l.env.tails.Gathers() && l.view.Load().active().cache.Load() != nil
}

// TailBytes returns how much memory the tails of all logs hold; see [EnvOptions].TailBytes.
func (e *Env) TailBytes() int64 { return e.tails.Used() }

// writeToTail appends what is staged to the tail of the active segment, which it begins if need be. It is false if the bytes
// have to be written without one.
func (l *Log) writeToTail(c *Config, s *segment) (bool, error) {
	st, held, pool := l.mu.stage, &l.mu.tail, l.env.tails
	isQueued := !slices.ContainsFunc(st.batches, func(b staged) bool { return !b.item.Options.Queue })
	position := s.size.Load()
	target := tails.Target{Cached: held.file, DirectMinBytes: c.DirectMinBytes}
	if c.DirectIO {
		target.Direct, target.KeptBytes = held.direct, c.TailCacheBytes
	}
	tail := s.cache.Load()
	isDirect := target.Direct != nil && st.bytes >= c.DirectMinBytes
	gathers := isQueued && pool.Gathers() && position >= l.env.tailFromBytes
	switch {
	case tail != nil && (c.DirectIO || gathers):
	case tail == nil && (isDirect || gathers) && pool.Admits():
		tail = pool.New(tailOwner{l, s}, position)
		s.cache.Store(tail)
		if isDirect {
			if err := tail.LoadLastBlock(held.file); err != nil {
				return false, &ReadError{Path: s.file.Path(), Position: position, Err: err}
			}
		}
	default:
		return false, s.dropTail()
	}
	if target.Direct != nil {
		s.space.padded = true
		s.directEnd.Store(position + st.bytes) // a small write too, since it may share a direct one
	}
	held.queue = tail
	add := tail.Write
	if isQueued && (!pool.Gathers() || l.reserve(c, s, position+st.bytes)) {
		add = tail.Queue
	}
	isAdded, err := add(target, st.buffers, st.bytes)
	if err != nil {
		return false, &IOError{Op: logerr.OpAppend, Path: s.file.Path(), Err: err}
	}
	if !isAdded {
		return false, s.dropTail()
	}
	return true, nil
}

// dropTail writes the tail, and gives its memory back. After an error it stays, for its readers.
func (s *segment) dropTail() error {
	tail := s.cache.Load()
	if tail == nil {
		return nil
	}
	if err := tail.Drain(); err != nil {
		return err
	}
	s.cache.Store(nil)
	tail.Release()
	return nil
}

// reserve reports whether the active segment has disk blocks up to a position. If not, the append is written at once, so that a
// full disk refuses it, and not a later write.
func (l *Log) reserve(c *Config, s *segment, end int64) bool {
	r := &s.space.ahead
	if end <= r.end || r.isUnsupported {
		return !r.isUnsupported
	}
	file, canReserve := l.mu.tail.file.(vfs.Preallocator)
	if !canReserve || (r.step == 0 && !l.env.keepsReservations(l.dir)) {
		r.isUnsupported = true
		return false
	}
	now := l.env.now()
	if now.Sub(r.at) < reservationTime {
		r.step = min(2*r.step, maxReservation)
	} else {
		r.step = max(r.step/2, minReservation)
	}
	r.at = now
	// A direct write is padded to a whole block.
	to := (max(end, min(end+r.step, c.SegmentBytes)) + vfs.DirectAlignment - 1) / vfs.DirectAlignment * vfs.DirectAlignment
	from := max(r.end, s.size.Load())
	if err := file.Preallocate(from, to-from); err != nil {
		r.step, r.at = minReservation, time.Time{}
		r.isUnsupported = errors.Is(err, errors.ErrUnsupported)
		return false
	}
	r.end = to
	return true
}

// keepsReservations reports whether writes into reserved blocks succeed on a full disk.
func (e *Env) keepsReservations(dir string) bool {
	return e.reserver != nil && e.reserver.KeepsReservations(dir)
}

// freeReservation gives back the blocks beyond the end of a segment that has no tail. They do no harm if that fails. The file keeps
// its time, by which records without timestamps expire.
func (l *Log) freeReservation(s *segment) {
	wasAsked := s.space.ahead.step > 0
	s.space.ahead = reservation{}
	if !wasAsked {
		return
	}
	file, err := s.file.Acquire()
	if err != nil {
		return
	}
	defer s.file.Release()
	info, err := file.Stat()
	if err == nil && file.Truncate(info.Size()) == nil {
		_ = l.env.fs.Chtimes(s.file.Path(), info.ModTime())
	}
}

// tailOwner is the [tails.Owner] of a segment's tail.
type tailOwner struct {
	log     *Log
	segment *segment
}

// WriteFailed fails the log. The appends have returned and cannot be rolled back, so this is as final as a failed fsync.
func (o tailOwner) WriteFailed(err error) error {
	err = &IOError{Op: logerr.OpSync, Path: o.segment.file.Path(), Err: err}
	o.log.unwritten.CompareAndSwap(nil, &stickyError{err})
	o.log.fail(err)
	return err
}

func (o tailOwner) WriteBack(position, bytes int64) {
	if from := max(position, o.segment.synced.Load()); from < position+bytes {
		_ = o.segment.file.WriteBack(from, position+bytes-from) // a hint; the next sync of the file reports errors
	}
}

// Idle drops the tail, and what the file has beyond its records. A log that is locked is not idle, and is asked again later.
func (o tailOwner) Idle(tail *tails.Tail) {
	l, s := o.log, o.segment
	if !l.mu.TryLock() {
		return
	}
	defer l.mu.Unlock()
	if s.cache.Load() != tail || s.dropTail() != nil || l.writable() != nil || s.space.reserved {
		return
	}
	if s.space.padded || s.space.ahead.end-s.size.Load() > idleReservation {
		_ = l.releaseSpace(s) // the next append tries again
	}
}
