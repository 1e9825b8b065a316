package partition

import (
	"errors"

	"github.com/tidemark-io/tidemark/kafkalog"
)

// voidJournal makes the log durable in its own files and keeps its journal entries so far from being replayed. It comes before
// every change of bytes that the journal may hold.
func (l *diskLog) voidJournal() error {
	j := &l.flusher.journal
	if j.writer == nil {
		return nil
	}
	l.barrier.Lock()
	defer l.barrier.Unlock()
	b, found := j.writer.Barrier(l.syncer.key)
	if !found {
		return nil
	}
	if _, err := l.syncStore(); err != nil {
		return err
	}
	if err := b.Write(j.options.FS, l.front.Dir()); err != nil {
		return l.front.storageError("write the journal barrier", err, false)
	}
	return nil
}

// cutLocked runs cut, which truncates or resets the log, and makes the result durable. The caller holds the appending lock.
// If cut or the sync fails, the log accepts no more appends.
func (l *diskLog) cutLocked(cut func(*kafkalog.Log) error) error {
	defer l.syncer.pause()()
	if err := l.voidJournal(); err != nil {
		return err
	}
	err := errors.Join(cut(l.files()), l.store.Sync())
	end := l.store.LogEnd()
	l.hw.Store(min(l.hw.Load(), end))
	if err != nil {
		err = l.front.storageError("truncate", err, true)
		l.reportFailed(err)
		l.syncer.fail(err)
		return err
	}
	l.syncer.durable.Store(end)
	l.scheduleUpkeep()
	return nil
}

// files returns the log on disk, or nil if the records are elsewhere.
func (l *diskLog) files() *kafkalog.Log {
	files, _ := l.store.(*kafkalog.Log)
	return files
}

// pause waits for the pending syncs and starts none until resume is called. No append may join meanwhile.
func (s *syncer) pause() (resume func()) {
	for busy := true; busy; {
		s.awaitIdle()
		s.mu.Lock()
		busy, s.mu.active = s.mu.active, true
		s.mu.Unlock()
	}
	return func() { s.finish(&round{done: make(chan struct{})}, nil) }
}
