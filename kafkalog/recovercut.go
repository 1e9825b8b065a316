package kafkalog

import (
	"errors"
	"hash/crc32"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/quarantine"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
)

// cutOff removes what the segment holds after the position, and the later segments first. Unless that is only the torn end of the last
// write, it is set aside.
func (rec *recovery) cutOff(bad error) error {
	s, ld := rec.segment, rec.loader
	lost, err := rec.intactBehind(rec.at, lookAhead, math.MaxInt)
	if err != nil {
		return err
	}
	later, err := rec.laterIntact()
	if err != nil {
		return err
	}
	lost.add(later)
	isTorn, err := rec.isTornEnd(bad)
	if err != nil {
		return err
	}
	e := PartialBatchEvent{
		File: s.file.Path(), Position: rec.at, Cut: rec.reader.size - rec.at, Offset: rec.expect, Reason: bad,
		LostBatches: lost.batches, LostBytes: lost.bytes, LostOffsets: lost.offsets,
	}
	if !isTorn || lost.batches > 0 {
		if e.Kept, err = ld.env.keep(ld.dir, func(set *quarantine.Set) error { return rec.addCut(set, &e) }); err != nil {
			return err
		}
	}
	if err := rec.discardLater(); err != nil {
		return err
	}
	file, err := s.file.Acquire()
	if err != nil {
		return err
	}
	defer s.file.Release()
	if err := file.Truncate(rec.at); err != nil {
		return &IOError{Op: "truncate", Path: s.file.Path(), Err: err}
	}
	s.size.Store(rec.at)
	ld.env.events.PartialBatch(e)
	return nil
}

// addCut adds the end of the segment and the later segments to a set.
func (rec *recovery) addCut(set *quarantine.Set, e *PartialBatchEvent) error {
	offsets := &quarantine.Offsets{First: e.Offset, Next: e.Offset + e.LostOffsets}
	if e.Cut > 0 {
		if err := set.Part(logfile.Name(rec.segment.base, logfile.LogSuffix), e.Position, e.Cut, offsets, e.Reason.Error()); err != nil {
			return err
		}
	}
	return moveRecords(set, rec.later, offsets, e.Reason)
}

// setAsideRecords moves the records of segments that are about to be discarded to the quarantine. They end at the offset next.
func (ld *loader) setAsideRecords(segments []*segment, next int64, reason error) error {
	if totalSize(segments) == 0 {
		return nil
	}
	if err := ld.log.unlist(segments...); err != nil {
		return err
	}
	offsets := &quarantine.Offsets{First: segments[0].base, Next: next}
	kept, err := ld.env.keep(ld.dir, func(set *quarantine.Set) error { return moveRecords(set, segments, offsets, reason) })
	if err == nil {
		ld.env.events.SetAside(SetAsideEvent{File: segments[0].file.Path(), Kept: kept[len(kept)-1], Reason: reason})
	}
	return err
}

// moveRecords adds the files of records to a set, the newest first. That needs no space.
func moveRecords(set *quarantine.Set, segments []*segment, offsets *quarantine.Offsets, reason error) error {
	for _, s := range slices.Backward(segments) {
		if s.size.Load() == 0 {
			continue
		}
		if err := set.Move(logfile.Name(s.base, logfile.LogSuffix), offsets, reason.Error()); err != nil {
			return err
		}
	}
	return nil
}

// isTornEnd reports whether the bytes from the position on look like a write that did not complete: they end in the middle of a batch,
// or in zeros. A batch that is there in full may have been synced and damaged later.
func (rec *recovery) isTornEnd(bad error) (bool, error) {
	if rec.expect < rec.proven || totalSize(rec.later) > 0 {
		return false, nil
	}
	if errors.Is(bad, errPartial) {
		isWhole, err := rec.isWholeButForLength()
		return !isWhole, err
	}
	last := make([]byte, min(batch.HeaderSize, rec.reader.size-rec.at))
	if len(last) == 0 {
		return true, nil
	}
	err := rec.reader.readAt(last, rec.reader.size-int64(len(last)))
	return isZero(last), err
}

// isWholeButForLength reports whether the rest of the file matches the checksum of the batch at the position, which does not cover
// the batch's length.
func (rec *recovery) isWholeButForLength() (bool, error) {
	const coveredFrom = 21
	size := rec.reader.size
	if size-rec.at < batch.HeaderSize {
		return false, nil
	}
	buf := make([]byte, min(scanSize, size-rec.at))
	if err := rec.reader.readAt(buf[:batch.HeaderSize], rec.at); err != nil {
		return false, err
	}
	stored, computed := batch.Batch(buf).CRC(), uint32(0)
	for at := rec.at + coveredFrom; at < size; at += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), size-at)]
		if err := rec.reader.readAt(buf, at); err != nil {
			return false, err
		}
		computed = crc32.Update(computed, castagnoli, buf)
	}
	return computed == stored, nil
}
