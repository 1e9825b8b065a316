package kafkalog

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// sharingTurns is how many appends in a row must stay alone before the next ones no longer wait for others.
const sharingTurns = 32

// sharing lets small appends that find the log locked share one write. The first of them appends all as a group, and the others
// wait for it.
//
// Invariant: an append returns only after the write of its own batch has returned, and with the result that [Log.AppendGroup] gives
// it. So it promises what it would alone, and a sync that begins after it has returned covers its batch. A group is closed, under
// the log's lock, before any of it is staged, so no batch can join a write that has begun.
//
// Its lock is taken after Log.mu, and is held over no I/O.
type sharing struct {
	mu   sync.Mutex
	open *sharedWrite // which further appends may join, or nil
	// turns is how many more groups are opened even if the log is not locked. Goroutines that have shared a write are likely to append
	// again, and on a busy machine they would do so one after the other, without ever finding the log locked.
	turns atomic.Int32
}

// sharedWrite is a group of appends.
type sharedWrite struct {
	items []GroupItem
	flush bool
	// written is done when items and flush have their results. The last of readers gives the group back to its pool.
	written sync.WaitGroup
	readers atomic.Int32
}

// appendShared is [Log.appendAndUnlock] for a caller that does not hold l.mu. The item has no offset of its own, since the failure
// of such an item fails later ones of its group.
func (l *Log) appendShared(item *GroupItem) (flush bool) {
	w, at := l.joinWrite(item)
	if at == 0 {
		l.writeShared(w)
	} else {
		w.written.Wait()
	}
	item.Result, item.Err = w.items[at].Result, w.items[at].Err
	flush = w.flush
	if w.readers.Add(-1) == 0 {
		clear(w.items)
		w.items = w.items[:0]
		l.env.sharedWrites.Put(w)
	}
	return flush
}

// joinWrite adds a copy of the item to the open group, or to a new one, and returns its index.
func (l *Log) joinWrite(item *GroupItem) (w *sharedWrite, at int) {
	s := &l.sharing
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = l.env.sharedWrites.Get().(*sharedWrite)
		s.open.written.Add(1)
		s.turns.Store(max(s.turns.Load(), 1))
	}
	w, at = s.open, len(s.open.items)
	w.items = append(w.items, *item)
	return w, at
}

func (l *Log) writeShared(w *sharedWrite) {
	runtime.Gosched() // so that the goroutines which are ready to append join first
	l.mu.Lock()
	s := &l.sharing
	s.mu.Lock()
	s.open = nil
	if len(w.items) > 1 {
		s.turns.Store(sharingTurns)
	} else {
		s.turns.Add(-1)
	}
	s.mu.Unlock()

	w.readers.Store(int32(len(w.items)))
	l.beginStage()
	w.flush = l.appendLocked(w.items)
	l.endStage()
	l.mu.Unlock()
	w.written.Done()
}
