package kafkalog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/kafkalog/internal/stamps"
)

// StampSource issues commit stamps: numbers that order commits across logs. It may be shared by logs, so it must be safe for
// concurrent use, and it must not call a log.
type StampSource interface {
	// NextStamp returns a stamp above all that were returned or observed before.
	NextStamp() uint64
	// Observe reports a stamp that was issued elsewhere or earlier.
	Observe(stamp uint64)
}

// stampState is guarded by the writer's lock.
type stampState struct {
	source  StampSource
	present bool          // there may be stamp files
	store   *stamps.Store // nil until they are needed, and after an error
}

// withStamps calls use with the stamp files, if there may be any.
func (l *Log) withStamps(use func(*stamps.Store) error) (err error) {
	s := &l.mu.stamps
	if !s.present {
		return nil
	}
	if s.store == nil {
		if s.store, err = stamps.Load(l.env.fs, l.dir); err != nil {
			return err
		}
	}
	if err = use(s.store); err != nil {
		s.store = nil
	}
	return err
}

// SetStampSource turns commit stamps on, or off with nil. From then on a batch outside a transaction is stamped when it is
// appended, and the batches of a transaction together when it commits. Such an append syncs the stamp and then the records.
// Records and offsets are not affected. The source observes the highest stored stamp. Errors are of class [ErrStorage].
func (l *Log) SetStampSource(source StampSource) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.changeable(); err != nil {
		return err
	}
	if source != nil {
		l.mu.stamps.present = true
		if err := l.pruneStamps(); err != nil {
			return err
		}
		source.Observe(l.mu.stamps.store.Max())
	}
	l.mu.stamps.source = source
	return nil
}

// StampSource returns the installed source, or nil.
func (l *Log) StampSource() StampSource {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.stamps.source
}

// StampForOffset returns the commit stamp of an offset. It is false without a source, for markers, for open and aborted
// transactions, and for records that were appended without a source or deleted. It waits for an append in progress. Errors are
// of class [ErrStorage].
func (l *Log) StampForOffset(offset int64) (stamp uint64, found bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stamps.source == nil || offset < l.LocalLogStart() || offset >= l.end.Load() {
		return 0, false, nil
	}
	err = l.withStamps(func(s *stamps.Store) error {
		stamp, found = s.Lookup(offset)
		return nil
	})
	return stamp, found, err
}

// AppendWithCommitStamp is [Log.Append] of a commit marker whose transaction gets the given stamp, which the source then
// observes. Any other batch, and a log without a source, is [ErrInvalidArgument].
func (l *Log) AppendWithCommitStamp(b batch.Batch, o AppendOptions, stamp uint64) (Appended, error) {
	return l.appendOne(GroupItem{Batch: b, Options: o, At: NextOffset, commitStamp: &stamp})
}

// AppendAtWithCommitStamp is [Log.AppendWithCommitStamp] at an offset, as [Log.AppendAt].
func (l *Log) AppendAtWithCommitStamp(b batch.Batch, offset int64, stamp uint64) (Appended, error) {
	item := atItem(b, offset, false)
	item.commitStamp = &stamp
	return l.appendOne(item)
}

func (l *Log) checkCommitStamp(b *staged) error {
	if b.item.commitStamp != nil && (l.mu.stamps.source == nil || !b.marker || b.control.Type != batch.Commit) {
		return fmt.Errorf("%w: a commit stamp needs a commit marker and a stamp source", ErrInvalidArgument)
	}
	return nil
}

// writeStamps durably stamps the staged batch before it is written, so that no crash leaves it in the log without its stamp: a
// retry would find the transaction ended, or the batch a duplicate, and stamp nothing. Open removes the stamps of batches that
// did not follow. The entries are returned with an error too, for dropStamps.
func (l *Log) writeStamps(b *staged) (entries []stamps.Entry, err error) {
	switch h := &b.header; {
	case b.closed && !b.done.Aborted:
		// The records first: a marker that is retried after a crash must find its transaction.
		if err := l.syncForStamps(l.view.Load().active()); err != nil {
			return nil, err
		}
		entries, err = l.transactionRanges(h.ProducerID, b.done.FirstOffset)
	case !h.IsControl() && !h.IsTransactional():
		entries = []stamps.Entry{{First: h.BaseOffset, Last: h.LastOffset()}}
	}
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	stamp := b.item.commitStamp
	if stamp == nil {
		stamp = new(l.mu.stamps.source.NextStamp())
	}
	for i := range entries {
		entries[i].Stamp = *stamp
	}
	return entries, l.withStamps(func(s *stamps.Store) error { return s.Put(entries) })
}

// finishStamps is the last step of an append with a stamp source. It syncs the stamped records, since a stamp that a reader
// has seen must not be withdrawn by a crash.
func (l *Log) finishStamps(b *staged, entries []stamps.Entry, active *segment) error {
	if len(entries) > 0 {
		if err := l.syncForStamps(active); err != nil {
			return err
		}
	}
	if b.item.commitStamp != nil {
		l.mu.stamps.source.Observe(*b.item.commitStamp)
	}
	return nil
}

// syncForStamps makes the written records durable. The writer's lock is held.
func (l *Log) syncForStamps(active *segment) error {
	err := errors.Join(l.awaitSealed(), active.syncRecords(), l.syncNames())
	if err != nil && !passing(err) {
		l.fail(err)
	}
	return err
}

// dropStamps removes the stamps of an append that was rolled back.
func (l *Log) dropStamps(entries []stamps.Entry) {
	if len(entries) == 0 {
		return
	}
	if err := l.removeStamps(func(e stamps.Entry) bool { return slices.Contains(entries, e) }); err != nil {
		l.fail(err)
	}
}

// recoverStamps removes the stamps of appends that a crash interrupted, before their offsets are used again. Unreadable stamp
// files are left to SetStampSource, which reports them.
func (l *Log) recoverStamps() error {
	err := l.pruneStamps()
	if logerr.Damaged(err) {
		return nil
	}
	return err
}

func (l *Log) removeStamps(match func(stamps.Entry) bool) error {
	return l.withStamps(func(s *stamps.Store) error { return s.RemoveIf(match) })
}

// transactionRanges returns the offsets of a producer's data batches from an offset on.
func (l *Log) transactionRanges(producerID, from int64) (ranges []stamps.Entry, err error) {
	v := l.view.Load()
	from = max(from, v.localStart())
	for _, s := range v.segments[v.find(from):] {
		err = errors.Join(err, s.headers(from, func(h *batch.Header) bool {
			if h.ProducerID == producerID && h.IsTransactional() && !h.IsControl() {
				ranges = append(ranges, stamps.Entry{First: h.BaseOffset, Last: h.LastOffset()})
			}
			return true
		}))
	}
	return ranges, err
}

// pruneStamps removes the stamps of records that are gone, and of transactions whose commit marker is.
func (l *Log) pruneStamps() error {
	if !l.mu.stamps.present {
		return nil
	}
	// A power cut must not bring a segment back without its stamps.
	if err := l.syncNames(); err != nil {
		if !passing(err) {
			l.fail(err)
		}
		return err
	}
	open := map[int64]bool{}
	for _, p := range l.ActiveProducers() {
		if p.TxnStartOffset < 0 {
			continue
		}
		ranges, err := l.transactionRanges(p.ProducerID, p.TxnStartOffset)
		if err != nil {
			return err
		}
		for _, r := range ranges {
			open[r.First] = true
		}
	}
	start, end := l.FirstSegmentBase(), l.end.Load()
	return l.removeStamps(func(e stamps.Entry) bool { return e.Last < start || e.Last >= end || open[e.First] })
}
