package kafkalog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// recovery checks one segment from its first byte on: framing, checksum and order of every batch. It rebuilds the
// indexes, passes the batches to the producers and epochs, and cuts the segment at the first bad batch.
type recovery struct {
	loader  *loader
	segment *segment
	limit   int64 // offsets of this segment lie below it
	proven  int64 // what lies below was flushed and is never cut
	state   *producer.State
	ahead   *snapshotAhead // may be nil

	contiguous   bool         // an offset that is missing above proven was lost
	discardLater func() error // removes the segments behind this one
	later        []*segment   // those

	reader segmentReader
	at     int64 // position of the next batch
	expect int64 // the next batch's base offset may not be lower, nor, if contiguous, higher
	buf    []byte
	bufAt  int64
	bufLen int

	// aborted replaces the transaction index once the segment is checked. If recovery fails, a repair needs the old one.
	aborted []AbortedTxn

	unproven int64 // position of the first checked batch that must be written again, -1 before there is one
	modified int64 // ms: the file's time before one was, -1 if none was
}

// scanSize is how much recovery reads at once.
const scanSize = 1 << 20

func (rec *recovery) run() (err error) {
	s := rec.segment
	if s.noIndexes && s.size.Load() == 0 && rec.limit == math.MaxInt64 {
		return errors.Join(s.txns.Reset(), s.syncRecords()) // an empty log stays as it is
	}
	if err := s.clearIndexes(); err != nil {
		return err
	}
	if rec.reader, err = s.reader(); err != nil {
		return err
	}
	defer rec.reader.close()
	rec.buf = make([]byte, min(scanSize, rec.reader.size))
	for rec.at < rec.reader.size {
		b, h, bad, err := rec.next()
		if err != nil {
			return err
		}
		if bad != nil {
			keep, err := rec.judge(&h, b != nil, bad)
			if err != nil {
				return err
			}
			if !keep {
				return rec.finish(bad)
			}
			b = nil
		}
		if err := rec.take(b, &h); err != nil {
			return err
		}
	}
	return rec.finish(nil)
}

// next reads the batch at the position. bad says what is wrong with it; b is then nil unless its end is known.
func (rec *recovery) next() (b batch.Batch, h batch.Header, bad, err error) {
	head, err := rec.bytes(int(min(batch.HeaderSize, rec.reader.size-rec.at)))
	if err != nil {
		return nil, h, nil, err
	}
	h, bad = decodeHeader(head, rec.reader.size-rec.at)
	if bad != nil {
		return nil, h, bad, nil
	}
	if b, err = rec.bytes(h.Size()); err != nil {
		return nil, h, nil, err
	}
	switch {
	case h.BaseOffset < rec.expect:
		bad = fmt.Errorf("base offset is %d, want %d or more", h.BaseOffset, rec.expect)
	case rec.lost(h.BaseOffset):
		bad = fmt.Errorf("base offset is %d, and what begins at %d was lost", h.BaseOffset, rec.expect)
	default:
		bad = verify(b)
	}
	if bad == nil {
		bad, err = rec.misplaced(&h)
	}
	if bad == nil && err == nil && h.LastOffset() >= rec.limit {
		bad, err = rec.outgrown(&h)
	}
	if bad == nil && err == nil && rec.segment.overflows(h.LastOffset()) {
		bad, err = rec.overflow(&h)
	}
	return b, h, bad, err
}

// misplaced says what speaks against the base offset of the batch at the position, which its checksum does not cover. A gap before
// a batch must fit what follows it, and what is known to have been flushed.
func (rec *recovery) misplaced(h *batch.Header) (bad, err error) {
	if bad := rec.segment.anchor.check(h, rec.at+int64(h.Size())); bad != nil || h.BaseOffset == rec.expect {
		return bad, nil
	}
	next, found, err := rec.behind(h)
	if !found {
		next = rec.limit
	}
	overlapsNext := next > rec.expect && next <= h.LastOffset()
	leavesFlushed := rec.expect < rec.proven && h.LastOffset() >= rec.proven && rec.forbidsGapBelow(h.BaseOffset)
	if overlapsNext || leavesFlushed {
		bad = fmt.Errorf("base offset is %d, and its place is that of %d", h.BaseOffset, rec.expect)
	}
	return bad, err
}

// forbidsGapBelow reports whether the log would have recorded a gap that ends at an offset, and has not.
func (rec *recovery) forbidsGapBelow(up int64) bool {
	return rec.contiguous && up > max(rec.loader.start, rec.loader.log.cleaner.state.gapsBelow)
}

// lost reports whether the offsets from the expected one up to the given one were written and are missing. Below the log
// start, some of the segments that were deleted may be back after a power cut.
func (rec *recovery) lost(up int64) bool {
	return rec.expect >= rec.proven && up > rec.expect && rec.forbidsGapBelow(up)
}

// verify checks the checksum of a batch of any version.
func verify(b batch.Batch) error {
	if b.Magic() == batch.Magic {
		return b.VerifyCRC()
	}
	const crcAt, coveredFrom = 12, 16
	stored := binary.BigEndian.Uint32(b[crcAt:])
	if computed := crc32.ChecksumIEEE(b[coveredFrom:]); stored != computed {
		return &batch.CRCError{Stored: stored, Computed: computed}
	}
	return nil
}

// bytes returns n bytes at the position, valid until the next call. What the buffer held before the position was checked. No
// byte is read twice.
func (rec *recovery) bytes(n int) ([]byte, error) {
	if from := rec.at - rec.bufAt; rec.bufLen > 0 && from >= 0 && from+int64(n) <= int64(rec.bufLen) {
		return rec.buf[from : from+int64(n)], nil
	}
	if err := rec.writeAgain(); err != nil {
		return nil, err
	}
	var begun []byte // what is there already
	if from := rec.at - rec.bufAt; from >= 0 && from < int64(rec.bufLen) {
		begun = rec.buf[from:rec.bufLen]
	}
	if n > len(rec.buf) {
		rec.buf = make([]byte, n)
	}
	have := copy(rec.buf, begun)
	rec.bufAt = rec.at
	rec.bufLen = int(min(int64(len(rec.buf)), rec.reader.size-rec.at))
	if err := rec.reader.readAt(rec.buf[have:rec.bufLen], rec.at+int64(have)); err != nil {
		rec.bufLen = 0
		return nil, err
	}
	return rec.buf[:n], nil
}

// judge decides about a bad batch. In what may not have been flushed it is the end of the log. In what was flushed it is
// damage: a batch whose end is known is kept, for readers to find, and the scan continues behind it. That is not so if it may be the
// marker of an open transaction, which the producer's next marker would then decide. A log that ends in the middle of a batch is cut
// if only the caller says that it was flushed, for nothing is lost that its files still hold. Anything else fails the Open.
func (rec *recovery) judge(h *batch.Header, framed bool, bad error) (keep bool, err error) {
	isListed := rec.expect < rec.loader.synced || rec.at < rec.segment.anchor.position
	if rec.expect >= rec.proven && !isListed {
		return false, nil
	}
	var crc *batch.CRCError
	mayBeMarker := len(rec.state.Ongoing) > 0 && (h.IsControl() || h.Size() == markerBytes)
	if framed && errors.As(bad, &crc) && !mayBeMarker {
		if keep, err = rec.fitsItsPlace(h); err != nil {
			return false, err
		}
	}
	if keep {
		rec.loader.env.events.DamagedBatch(DamagedBatchEvent{
			File: rec.segment.file.Path(), Position: rec.at, Offset: h.BaseOffset,
			Err: &ChecksumError{Path: rec.segment.file.Path(), Position: rec.at, Want: crc.Stored, Got: crc.Computed},
		})
		return true, nil
	}
	if errors.Is(bad, errPartial) && !isListed {
		nothing, err := rec.nothingBehind()
		if err != nil || nothing {
			return false, err
		}
	}
	return false, rec.reader.corrupt(rec.at, "damage in flushed records: "+bad.Error(), "", "")
}

// fitsItsPlace reports whether the offsets and the length of a damaged batch agree with what follows it. Otherwise its offsets might be
// assigned again, or it might cover intact batches.
func (rec *recovery) fitsItsPlace(h *batch.Header) (bool, error) {
	if h.Magic != batch.Magic || h.LastOffset() >= rec.proven || h.LastOffsetDelta < h.Count-1 ||
		rec.segment.anchor.check(h, rec.at+int64(h.Size())) != nil {
		return false, nil
	}
	next, found, err := rec.behind(h)
	if !found {
		next = min(rec.proven, rec.limit)
	}
	return next == h.NextOffset(), err
}

// take accounts for a batch that stays. b is nil for a damaged one, of which only the framing counts. A batch that does
// not fit the segment is an [*overflowError].
func (rec *recovery) take(b batch.Batch, h *batch.Header) error {
	s := rec.segment
	if s.overflows(h.LastOffset()) {
		return &overflowError{s}
	}
	rec.noteUnproven(h.LastOffset())
	if err := s.indexBatch(h, rec.at, rec.loader.config.IndexIntervalBytes); err != nil {
		return err
	}
	rec.at += int64(h.Size())
	rec.expect = h.NextOffset()
	rec.ahead.reach(h.BaseOffset)
	if b == nil || h.Magic != batch.Magic {
		return nil
	}
	if ld := rec.loader; h.BaseOffset >= ld.synced || ld.noEpochs { // below, the file is durable and the batch's epoch may be damaged
		ld.epochs.replay(h.LeaderEpoch, h.BaseOffset)
	}
	done, closed, err := rec.state.Replay(b)
	if err != nil {
		return nil // records in the log are not refused any more
	}
	if closed && done.Aborted {
		rec.aborted = append(rec.aborted, done.AbortedTxn)
	}
	return nil
}

// outgrown decides about a segment that reaches into the next one. A segment gets no more records once the next one has
// begun. So if the later ones hold nothing, a roll was undone but its new file remained, as when the directory was
// unavailable for a while: the file is removed and the records stay. Otherwise bad says what is wrong with the batch.
func (rec *recovery) outgrown(h *batch.Header) (bad, err error) {
	later, err := rec.laterIntact()
	if err != nil {
		return nil, err
	}
	bad = fmt.Errorf("last offset is %d, the next segment begins at %d", h.LastOffset(), rec.limit)
	if later.batches > 0 || rec.limit <= rec.loader.synced {
		return bad, nil
	}
	if err := rec.loader.setAsideRecords(rec.later, rec.limit, bad); err != nil {
		return nil, err
	}
	rec.limit, rec.later = math.MaxInt64, nil
	return nil, rec.discardLater()
}

// finish cuts the log after the last good batch, seals the indexes and makes durable what the next recovery relies on.
// Later segments are removed first: if the recovery itself is interrupted, the next one must still see the reason.
func (rec *recovery) finish(bad error) error {
	s := rec.segment
	cut := rec.reader.size - rec.at
	if gap := bad == nil && rec.limit < math.MaxInt64 && rec.lost(rec.limit); gap {
		bad = fmt.Errorf("the next segment begins at %d, and what begins at %d was lost", rec.limit, rec.expect)
	}
	if cut > 0 || bad != nil {
		if err := rec.cutOff(bad); err != nil {
			return err
		}
	}
	if err := errors.Join(rec.writeAgain(), rec.keepTime(), s.rewriteTransactions(rec.aborted)); err != nil {
		return err
	}
	s.openedAt = rec.at
	if rec.at > 0 {
		s.recordsEnd = rec.expect
	}
	if rec.limit == math.MaxInt64 { // the active segment, whose index entries stay in memory
		s.needsIndex = false
		return s.syncRecords()
	}
	if err := s.seal(); err != nil {
		return err
	}
	if err := s.syncRecords(); err != nil {
		return err
	}
	if bad == nil { // else the segment becomes the active one, whose indexes the next recovery rebuilds as well
		if err := s.syncIndexes(); err != nil {
			return err
		}
	}
	return s.nameIndexes()
}

// rewriteTransactions fills the transaction index anew, in place: after a crash the segment is recovered again.
func (s *segment) rewriteTransactions(aborted []AbortedTxn) error {
	if err := s.txns.Reset(); err != nil {
		return err
	}
	for _, t := range aborted {
		if err := s.txns.Append(t); err != nil {
			return err
		}
	}
	return nil
}
