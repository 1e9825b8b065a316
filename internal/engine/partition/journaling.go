package partition

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

// JournalOptions say where the shared journal of a data directory is. See package journal for what it does.
type JournalOptions struct {
	FS    vfs.FS
	Dir   string // the data directory
	Bytes int64  // reserved on the disk while it is in use; 0 is 128 MiB
	From  int    // number of dirty logs from which the journal is used; 0 is 2

	// MaxAge is how long after a round the journal begins to erase its copy of the records; 0 is 30 minutes.
	MaxAge time.Duration

	// Failed is called once when the journal is abandoned, on the goroutine that did the work: from then on every log
	// is synced individually. Nothing that was acknowledged depends on this call. May be nil.
	Failed func(error)

	// SetAside is called when records of logs that cannot be synced any more were moved to a file of their own, on the
	// goroutine that did the work. May be nil.
	SetAside func(JournalSetAside)
}

// JournalSetAside describes records that a side of the journal held of logs that failed. They are in a file of their own,
// which the next start restores; the journal goes on without them.
type JournalSetAside struct {
	File  string // its name, in the data directory
	Bytes int64  // of the file
	Logs  int    // that failed and had something in the side
	Err   error  // of one of them
}

const (
	// defaultJournalFrom is the number of dirty logs from which one sync of the journal takes less time than as many
	// syncs side by side. One log uses it only if its tail is in memory, which a sync of its own would have to write first.
	// syncfs is no substitute: it also writes other programs' dirty pages, which stalls responses.
	defaultJournalFrom = 2

	// journalLoneRounds is how many rounds with fewer logs may follow one with enough. The first log of a request for many
	// is dirty alone; a sync of its own would write all that it has gathered, and wait for the file system's journal.
	journalLoneRounds = 4

	// journalRoundBytes bounds one round, and its memory.
	journalRoundBytes = 4 << 20

	// journalLogBytes bounds what one log puts into a round. More than that costs about as much to write twice as a sync.
	journalLogBytes = 128 << 10

	// setAsideFiles is how many files there may be with records of logs that failed. Together they are no larger than the
	// journal. A log fails once, so what needs more is the failure of a whole device, which a journal does not help.
	setAsideFiles = 64

	// settleWorkers is how many logs are synced at the same time for a side to be freed. More would hold up the journal's
	// own syncs.
	settleWorkers = 2
)

// sharedJournal is the flusher's use of the journal. What is not atomic belongs to whoever holds writing.
type sharedJournal struct {
	options JournalOptions
	writing sync.Mutex // held by the worker that has the turn, and taken before the flusher's lock
	expires bool       // a goroutine waits to erase the rounds so far
	writer  *journal.Writer
	side    int          // that the last round went to
	holds   [2][]*syncer // the logs of which a side holds records

	loneRounds int // that are left of journalLoneRounds; under the flusher's lock

	full   atomic.Bool // both sides are; until one is settled
	gaveUp atomic.Bool // for good

	rounds atomic.Int64 // so far
	bytes  atomic.Int64 // of records in these
	aside  atomic.Int64 // bytes of the files with records of logs that failed
	files  int          // of these; the settling's, of which there is one at a time
}

// rider is a log whose round is in the journal's round.
type rider struct {
	syncer *syncer
	round  *round
	tail   kafkalog.Tail
}

func (j *sharedJournal) open(o JournalOptions) {
	if o.FS == nil {
		return
	}
	if o.Bytes == 0 {
		o.Bytes = journal.DefaultBytes
	}
	if o.From == 0 {
		o.From = defaultJournalFrom
	}
	if o.MaxAge <= 0 {
		o.MaxAge = defaultJournalMaxAge
	}
	j.options = o
	j.writer = journal.NewWriter(journal.Options{FS: o.FS, Dir: o.Dir, Bytes: o.Bytes})
}

// close closes the file, and leaves it.
func (j *sharedJournal) close() {
	if j.writer != nil {
		_ = j.writer.Close() // every round in it was synced
	}
}

// worthwhile reports whether so many dirty logs should go into the journal instead of being synced one by one.
func (j *sharedJournal) worthwhile(dirty int) bool {
	return (dirty >= j.options.From || j.loneRounds > 0) && j.writer != nil && !j.full.Load() && !j.gaveUp.Load()
}

// roundBytes is what one round may have.
func (j *sharedJournal) roundBytes() int { return int(min(journalRoundBytes, j.options.Bytes/8)) }

// giveUp ends the use of the journal. What it holds stays, for the next start.
func (j *sharedJournal) giveUp(err error) {
	if !j.gaveUp.Swap(true) && j.options.Failed != nil {
		j.options.Failed(err)
	}
}

// RemoveJournal removes the journal. It is called once every log has been closed cleanly: the data directory is then
// what Apache Kafka would have left.
func (f *Flusher) RemoveJournal() error {
	if f.journal.writer == nil {
		return nil
	}
	return journal.Remove(f.journal.options.FS, f.journal.options.Dir)
}

// ReplayJournal is [journal.Replay] for the files of logs, none of which may be open. It sets the options' Find and Workers.
// find returns the directory of a partition, and false if it no longer exists.
func ReplayJournal(o journal.ReplayOptions, find func(topic [16]byte, index int32) (dir string, ok bool)) (journal.Replayed, error) {
	o.Workers = DefaultSyncWorkers
	o.Find = func(k journal.Key, base int64) (string, bool) {
		dir, ok := find(k.Topic, k.Partition)
		return kafkalog.RecordFile(dir, base), ok
	}
	return journal.Replay(o)
}

// journalTurn puts the dirty logs into the journal as one round. The worker that has the turn calls it; it passes the
// turn on as soon as the round is durable, and answers the appends after that.
func (f *Flusher) journalTurn() {
	j := &f.journal
	j.writing.Lock()
	riders, err := f.gather()
	if err == nil && len(riders) > 0 {
		if err = j.writer.Commit(); err == nil {
			f.keep(riders)
		}
	}
	switch {
	case errors.Is(err, journal.ErrFull):
		j.full.Store(true)
		if !j.writer.Full() { // a side has just become free
			j.full.Store(false)
		}
	case err != nil:
		j.giveUp(err)
	}
	j.writing.Unlock()
	f.mu.Lock()
	f.mu.turn = false
	if j.loneRounds = max(j.loneRounds-1, 0); len(riders) >= j.options.From {
		j.loneRounds = journalLoneRounds
	}
	f.wakeAllLocked()
	f.mu.Unlock()
	for _, r := range riders {
		if err != nil {
			f.syncAlone(r.syncer, r.round)
			continue
		}
		r.round.journaled = true
		r.syncer.complete(r.round, r.tail.End, nil)
	}
}

// wakeAllLocked is wakeLocked after a turn, for whose end all workers of a closed flusher wait.
func (f *Flusher) wakeAllLocked() {
	f.wakeLocked()
	if f.mu.closed {
		f.mu.work.Broadcast()
	}
}

// gather begins a round of the journal and adds as much of what is dirty as fits. Logs that cannot take part are handed
// to other workers. If it fails, the riders' rounds have still been taken.
func (f *Flusher) gather() (riders []rider, err error) {
	j := &f.journal
	room := int64(j.roundBytes())
	for room > 0 {
		s := f.nextDirty()
		if s == nil {
			break
		}
		r := rider{syncer: s, round: s.take()}
		size, ok := r.prepare()
		if !ok || size > int64(j.roundBytes()) {
			f.syncAlone(s, r.round)
			continue
		}
		if size > room {
			f.putBack(s, r.round)
			break
		}
		if len(riders) == 0 {
			if err := f.beginRound(); err != nil {
				return []rider{r}, err
			}
		}
		if err := r.addTo(j.writer); err != nil { // of reading the log, which its own sync will report
			f.syncAlone(s, r.round)
			continue
		}
		room -= size
		riders = append(riders, r)
	}
	return riders, nil
}

// prepare determines what the log has for the journal, and how much of a round that takes. It reports false if the
// journal is not for it: too much, nothing that anybody waits for, or bytes of more than one file.
func (r *rider) prepare() (size int64, ok bool) {
	s := r.syncer
	tail, ok := s.tail()
	tail = tail.After(s.kept)
	r.tail = tail
	return journal.EntrySize(tail.Size), ok && r.round.appends > 0 && tail.Size <= journalLogBytes
}

func (r *rider) addTo(w *journal.Writer) error {
	if r.tail.Size == 0 {
		return nil // all of it was in the round before, or has been synced since
	}
	entry := journal.Entry{Key: r.syncer.key, Base: r.tail.Base, Position: r.tail.Position}
	return w.Add(entry, int(r.tail.Size), r.tail.AppendTo)
}

// beginRound begins a round of the journal. When it is the first of a side, the other one is settled.
func (f *Flusher) beginRound() error {
	j := &f.journal
	side, err := j.writer.Begin(j.roundBytes())
	if err == nil && !j.expires {
		j.expires = true
		f.ended.Go(f.expireJournal)
	}
	if err != nil || side == j.side {
		return err
	}
	settled := j.holds[j.side]
	f.ended.Go(func() {
		if f.settleSide(1-side, settled) {
			j.free(1 - side)
		}
	})
	j.side, j.holds[side] = side, nil
	return nil
}

// putBack makes a log dirty again whose round was taken but did not get into the journal.
func (f *Flusher) putBack(s *syncer, taken *round) {
	s.taken = taken
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.dirty.push(s)
}

func (f *Flusher) nextDirty() *syncer {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.dirty.pop()
}

// keep records what the journal now holds.
func (f *Flusher) keep(riders []rider) {
	j := &f.journal
	wrote := int64(0)
	for _, r := range riders {
		s := r.syncer
		if r.tail.Size == 0 {
			continue
		}
		wrote += r.tail.Size
		s.kept = r.tail
		if !s.sides[j.side] {
			s.sides[j.side] = true
			j.holds[j.side] = append(j.holds[j.side], s)
		}
	}
	if wrote > 0 {
		j.rounds.Add(1)
		j.bytes.Add(wrote)
	}
}

// settleSide syncs the logs of which a full side holds records, and reports whether the side may be freed. Its records of logs
// that failed are set aside first.
func (f *Flusher) settleSide(side int, logs []*syncer) bool {
	for {
		failed, again := settleLogs(logs)
		if !again {
			err := f.setAside(side, failed)
			if err == nil {
				break
			}
			if !vfs.IsNoSpace(err) {
				// The side may be the only place that has the acknowledged records of these logs.
				f.journal.giveUp(errors.Join(err, failed[0].err))
				return false
			}
		}
		if !f.sleep(syncRetryDelay) {
			return false
		}
	}
	for _, s := range logs {
		s.sides[side] = false
	}
	return true
}

func (j *sharedJournal) free(side int) {
	j.writer.Free(side)
	j.full.Store(false)
}

// unsettled is a log that failed, so the journal may be the only place that has its acknowledged records.
type unsettled struct {
	key journal.Key
	err error
}

// settleLogs syncs logs. It returns those that failed for good, and whether any is to be tried again.
func settleLogs(logs []*syncer) (failed []unsettled, again bool) {
	errs := make([]error, len(logs))
	_ = parallel.Each(context.Background(), len(logs), settleWorkers, func(i int) { errs[i] = logs[i].settle() })
	for i, err := range errs {
		switch {
		case err == nil:
		case final(err):
			failed = append(failed, unsettled{logs[i].key, err})
		default:
			again = true
		}
	}
	return failed, again
}

// setAside moves what a side holds of logs that failed to a file of its own.
func (f *Flusher) setAside(side int, failed []unsettled) error {
	if len(failed) == 0 {
		return nil
	}
	j := &f.journal
	keys := make(map[journal.Key]bool, len(failed))
	for _, u := range failed {
		keys[u.key] = true
	}
	if j.files == setAsideFiles {
		return journal.ErrTooMuch
	}
	done, err := j.writer.SetAside(side, func(k journal.Key) bool { return keys[k] }, j.options.Bytes-j.aside.Load())
	if err != nil || done.Name == "" {
		return err
	}
	j.files++
	j.aside.Add(done.Bytes)
	if j.options.SetAside != nil {
		j.options.SetAside(JournalSetAside{File: done.Name, Bytes: done.Bytes, Logs: len(failed), Err: failed[0].err})
	}
	return nil
}

// settle makes the log durable in its own files. For a log that was closed cleanly that has been done, and of one that
// is deleted nothing is to be kept.
func (l *diskLog) settle() error {
	_, err := l.syncStore()
	if err == nil {
		return nil
	}
	switch ended := l.front.ended(); {
	case errors.Is(ended, ErrDeleted):
		return nil
	case l.failedOnFullDisk(): // entries that were set aside could be replayed over the changes of the reopened log
		l.syncer.kick()
		return l.syncRecordFiles()
	case errors.Is(ended, ErrClosed):
		<-l.front.mu.closed
		return l.front.mu.err
	}
	if final(err) {
		l.syncer.kick() // the round of its own then ends the log, as any failed sync does
	}
	return err
}
