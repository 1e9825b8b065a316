package kafkalog

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/filecache"
	"github.com/tidemark-io/tidemark/kafkalog/internal/tails"
	"github.com/tidemark-io/tidemark/vfs"
)

// Appended is the result of an append.
type Appended struct {
	// BaseOffset and LastOffset are the offsets of the batch; those of the first copy if Duplicate is set.
	BaseOffset int64
	LastOffset int64
	// AppendTime is the clock reading in ms that was stamped into the batch, -1 if none was.
	AppendTime int64
	// Duplicate says that the batch is in the log already and nothing was written.
	Duplicate bool
}

// AppendOptions describes the source of an append.
type AppendOptions struct {
	// LeaderEpoch is written into the batch, in place of its own. 0 stands for the log's latest epoch, if it has one, so
	// that empty options continue it. -1 is unknown and starts no epoch. Any other epoch is recorded as by [Log.AssignEpoch].
	LeaderEpoch int32
	// Origin decides which producer checks apply to the batch. [Client], the zero value, refuses stale epochs
	// and out-of-order sequences and recognises duplicates.
	Origin Origin
	// Verify refuses a batch that would open a transaction unless Guard is its producer's current one; see
	// [Log.MaybeStartTransactionVerification].
	Verify bool
	Guard  VerificationGuard
	// EpochBumped says that a marker is of transaction version 2: its epoch must be above that of the open transaction.
	EpochBumped bool
	// Queue lets the write happen in the background, with DirectIO or [EnvOptions].TailBytes. The batch is readable at once, but
	// may not survive the end of the process until a sync. If the write fails, so does the next sync, and the log accepts no more appends.
	Queue bool
}

// Append assigns the next offset to the batch and writes it, all or nothing. It stamps offset, leader epoch and, on a
// log with append time, the clock into the caller's bytes. It does not verify the checksum or look at the records,
// except of control batches, whose transaction it ends.
//
// The producer check and the write are one atomic step. A duplicate returns the offsets of the first copy. Nothing is
// durable before [Log.Sync], unless the [Config] asks for it; then the call blocks on the device. It may also block
// when it starts a new segment, and where [Log.Roll] would sync, while the device is behind the appends.
//
// Small batches that several goroutines append at once share a write. If that fails, all of those appends fail.
//
// Errors to match: [ErrOutOfOrderSequence], [ErrInvalidProducerEpoch], [ErrInvalidTransactionState],
// [ErrCoordinatorFenced], [ErrInvalidBatch], [ErrFenced], [ErrClosed], [ErrStorage]. After an error nothing was
// appended, except when a flush that the configuration asked for failed: then the batch is in the log but not durable,
// and the log accepts no more appends.
func (l *Log) Append(b batch.Batch, o AppendOptions) (Appended, error) {
	return l.appendOne(GroupItem{Batch: b, Options: o, At: NextOffset})
}

// AppendVerbatim is [Log.Append] that leaves the caller's bytes alone: header fields that must change are written from
// a copy of the header. It implies [AppendOptions].Queue.
func (l *Log) AppendVerbatim(b batch.Batch, o AppendOptions) (Appended, error) {
	o.Queue = true
	return l.appendOne(GroupItem{Batch: b, Options: o, At: NextOffset, Verbatim: true})
}

// AppendAt writes the batch at an offset chosen by the caller, as a follower does, at or above the log end. Offsets
// between the two stay unused. The batch keeps its leader epoch and timestamps, and its producer is not checked. The
// offset is stamped into the caller's bytes. An offset below the log end is an [*OffsetMismatchError]. Otherwise it is
// [Log.Append].
func (l *Log) AppendAt(b batch.Batch, offset int64) (Appended, error) {
	return l.appendOne(atItem(b, offset, false))
}

// AppendVerbatimAt is [Log.AppendAt] that treats the caller's bytes and DirectIO as [Log.AppendVerbatim] does.
func (l *Log) AppendVerbatimAt(b batch.Batch, offset int64) (Appended, error) {
	return l.appendOne(atItem(b, offset, true))
}

func atItem(b batch.Batch, offset int64, verbatim bool) GroupItem {
	return GroupItem{
		Batch: b, Options: AppendOptions{Origin: Replication, Queue: verbatim}, At: max(offset, math.MinInt64+1), Verbatim: verbatim,
	}
}

func (l *Log) appendOne(item GroupItem) (Appended, error) {
	var flush bool
	switch {
	case item.At != NextOffset || len(item.Batch) > smallBatchBytes:
		l.mu.Lock()
		flush = l.appendAndUnlock(&item)
	case l.sharing.turns.Load() == 0 && l.mu.TryLock():
		flush = l.appendAndUnlock(&item)
	default:
		flush = l.appendShared(&item)
	}
	if item.Err == nil && flush {
		_, item.Err = l.flush(false)
	}
	return item.Result, item.Err
}

// appendAndUnlock is [Log.appendLocked] for one item, which it does not keep. The caller has taken l.mu.
func (l *Log) appendAndUnlock(item *GroupItem) (flush bool) {
	st := l.beginStage()
	st.one[0] = *item
	flush = l.appendLocked(st.one[:])
	item.Result, item.Err = st.one[0].Result, st.one[0].Err
	st.one[0] = GroupItem{}
	l.endStage()
	l.mu.Unlock()
	return flush
}

// tail is the open end of the active segment, held from the first write on until a sync covered all of them. So a log that
// nobody writes to keeps no descriptor, and what could not be written is told to the descriptor that wrote it.
type tail struct {
	handle *filecache.Handle // of the active segment, pinned; nil while there is nothing to sync
	file   vfs.File          // its file
	vector vfs.VectorWriter  // the same file, if it can
	direct vfs.File          // the same file opened for direct I/O, or nil
	queue  *tails.Tail       // that may still be writing to the files, or nil
}

// hold opens the file of a segment for writing, unless it is. A file that does not reach to the end of the log is another
// one, put in its place while it was not open, and a write to it would leave a hole: that is a [*CorruptionError]. So is a file
// with something in it where there was none.
func (t *tail) hold(active *segment) error {
	if t.handle != nil {
		return nil
	}
	file, err := active.file.Pin()
	if err != nil {
		return err
	}
	t.handle, t.file = active.file, file
	t.vector, _ = file.(vfs.VectorWriter)
	info, err := active.stat()
	if err == nil && info.Size() < active.size.Load() {
		err = &CorruptionError{Path: active.file.Path(), Position: info.Size(), Reason: "the file is shorter than the log"}
	}
	if err == nil && active.unmade.Load() && info.Size() > 0 {
		err = &CorruptionError{Path: active.file.Path(), Reason: "the file was put there while the log was open"}
	}
	if err != nil {
		t.letGo()
	}
	return err
}

// cut takes away what was written behind the end of the segment. A tail that is not held wrote nothing.
func (t *tail) cut(active *segment) error {
	if t.handle == nil {
		return nil
	}
	if err := active.dropTail(); err != nil {
		return err
	}
	active.space.reserved = false
	active.space.ahead = reservation{}
	if err := t.file.Truncate(active.size.Load()); err != nil {
		return &IOError{Op: "truncate", Path: active.file.Path(), Err: err}
	}
	return nil
}

// seal ends the hold of a file that no sync has covered.
func (t *tail) seal() {
	if t.handle != nil {
		t.handle.OweSync()
	}
	t.letGo()
}

// letGo ends the hold, if there is one.
func (t *tail) letGo() {
	_ = t.queue.Drain() // a failure has failed the log
	if t.handle != nil {
		t.handle.Unpin()
	}
	if t.direct != nil {
		_ = t.direct.Close() // nothing is buffered behind it
	}
	*t = tail{}
}

// headerSpace is room for a patched header.
type headerSpace [batch.HeaderSize]byte

// castagnoli is the polynomial of a batch's checksum. The table belongs to the standard library.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// patch writes the fields that the log decides into the header: offset, epoch and, if stamp is not -1, the append time
// with a new checksum. The payload is not touched. It changes h likewise.
func patch(header, payload []byte, h *batch.Header, stamp int64) {
	binary.BigEndian.PutUint64(header, uint64(h.BaseOffset))
	binary.BigEndian.PutUint32(header[12:], uint32(h.LeaderEpoch))
	if stamp < 0 || h.Attributes.LogAppendTime() && h.MaxTimestamp == stamp {
		return
	}
	const attributesAt, maxTimestampAt, crcAt = 21, 35, 17
	h.Attributes = h.Attributes&knownAttributes | appendTimeAttribute
	h.MaxTimestamp = stamp
	binary.BigEndian.PutUint16(header[attributesAt:], uint16(h.Attributes))
	binary.BigEndian.PutUint64(header[maxTimestampAt:], uint64(stamp))
	h.CRC = crc32.Update(crc32.Checksum(header[attributesAt:batch.HeaderSize], castagnoli), castagnoli, payload)
	binary.BigEndian.PutUint32(header[crcAt:], h.CRC)
}

const (
	appendTimeAttribute batch.Attributes = 0x08
	knownAttributes     batch.Attributes = 0x7f
)

// checkAppend parses the header of a batch that is to be appended and holds it against its bytes.
func checkAppend(b batch.Batch) (batch.Header, error) {
	h, err := batch.ParseHeader(b)
	if err == nil && h.Size() != len(b) {
		err = &batch.FormatError{Field: "batch length", Found: int64(h.Length), Want: "the length of the batch"}
	}
	if err == nil && h.LastOffsetDelta < 0 {
		err = &batch.FormatError{Field: "last offset delta", Found: int64(h.LastOffsetDelta), Want: "0 or more"}
	}
	if err != nil {
		return h, &BatchError{Offset: -1, Err: err}
	}
	return h, nil
}

// mustRoll reports whether the batch, which comes behind the staged ones, needs a new segment.
func (l *Log) mustRoll(c *Config, now int64, h *batch.Header) (bool, error) {
	s := l.view.Load().active()
	if last := h.LastOffset() - s.base; last > math.MaxInt32 {
		return true, nil
	}
	staged := l.mu.stage
	size := s.size.Load() + staged.bytes
	if size == 0 {
		return false, nil
	}
	if size+int64(h.Size()) > c.SegmentBytes {
		return true, nil
	}
	entries, err := s.index.Entries()
	if err != nil {
		return false, err
	}
	stamps, err := s.times.Entries()
	if err != nil {
		return false, err
	}
	if entries+len(staged.batches) >= c.offsetEntries() || stamps+len(staged.batches) >= c.timeEntries()-1 {
		return true, nil
	}
	return s.tooOld(c, now, h.MaxTimestamp)
}

// tooOld reports whether a segment that holds batches is to be left behind by one with this largest timestamp. Without
// timestamps the clock decides.
func (s *segment) tooOld(c *Config, now, timestamp int64) (bool, error) {
	age := c.segmentAge() - s.jitter
	first, err := s.firstTimestamp()
	if err != nil {
		return false, err
	}
	if first >= 0 {
		return timestamp > first && timestamp-first > age, nil
	}
	return now-s.created > age, nil
}

// epochOf returns the leader epoch that an append writes into its batch. Taken literally, the 0 of empty options would replace all
// later epochs, by which followers find where to truncate.
func (l *Log) epochOf(o AppendOptions) int32 {
	if latest, found := l.epochs.latest(); found && o.LeaderEpoch == 0 {
		return latest.Epoch
	}
	return o.LeaderEpoch
}

// startsEpoch reports whether a batch of this leader epoch changes the epoch cache.
func (l *Log) startsEpoch(epoch int32) bool {
	latest, found := l.epochs.latest()
	return epoch >= 0 && (!found || latest.Epoch != epoch)
}
