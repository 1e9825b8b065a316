package kafkalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tidemark-io/tidemark/batch"
)

// ReadResult is what [Log.Read] returns.
type ReadResult struct {
	// StartOffset is the base offset of the first batch, which may lie below or above the offset asked for. Without a
	// batch it is the log end.
	StartOffset int64
	// Batches are whole batches in order. They alias one allocation that is the caller's.
	Batches []batch.Batch
}

// RawRead is what [Log.ReadRaw] returns.
type RawRead struct {
	// StartOffset is the base offset of the first batch, which may lie below or above the offset asked for, or that
	// offset if there is no batch.
	StartOffset int64
	// LastOffset is the last offset of the last batch, StartOffset-1 if there is none.
	LastOffset int64
	// Bytes are whole batches as they are in the files. They are the caller's.
	Bytes []byte
}

// Read returns the batches from the one that holds or follows the offset, about maxBytes of them, and checks their
// checksums. It continues into later segments. At or above the log end it returns no batch and no error. It selects
// like [Log.ReadRaw] up to the log end. It does not wait for an append, and blocks on the device.
//
// Errors are [*OffsetTooLowError], [*OffsetBelowLocalStartError], [*ChecksumError] with the position of the damaged
// batch, and others of class [ErrStorage]. Batches before a damaged one are returned with its error. A batch of one of
// the old formats 0 and 1 is a [*BatchError].
func (l *Log) Read(offset int64, maxBytes int) (ReadResult, error) {
	end := l.end.Load()
	if offset >= end && offset >= l.LogStart() {
		if l.closed.Load() {
			return ReadResult{}, ErrClosed
		}
		return ReadResult{StartOffset: end}, nil
	}
	for {
		result, err := l.readOnce(offset, end, maxBytes)
		if !errors.Is(err, ErrTruncated) {
			return result, err
		}
		end = l.end.Load()
	}
}

func (l *Log) readOnce(offset, limit int64, maxBytes int) (ReadResult, error) {
	regions, err := l.readRegions(offset, limit, maxBytes, true)
	if err != nil {
		return ReadResult{}, err
	}
	defer regions.Release()
	if regions.Len() == 0 {
		return ReadResult{StartOffset: l.end.Load()}, nil
	}
	data, err := regions.AppendTo(nil)
	if err != nil {
		return ReadResult{}, err
	}
	result := ReadResult{StartOffset: regions.StartOffset}
	err = regions.eachVerified(data, func(b batch.Batch) error {
		result.Batches = append(result.Batches, b)
		return nil
	})
	return result, err
}

// eachVerified cuts the bytes of the regions into batches, and passes each to visit once its checksum and offsets are checked.
func (r *Regions) eachVerified(data []byte, visit func(batch.Batch) error) error {
	for i := range r.parts {
		part := &r.parts[i]
		at := batchPosition{position: part.from, least: part.reader.segment.base}
		if _, err := part.eachVerified(data[:part.length], &at, visit); err != nil {
			return err
		}
		data = data[part.length:]
	}
	return nil
}

// batchPosition is where a batch begins in its file, and the least base offset that it may have.
type batchPosition struct{ position, least int64 }

// eachVerified takes the region's bytes from a batch on, and moves at past those that it visits. Unless the bytes reach to the end
// of the region, it leaves the last batch whose follower's header is incomplete, and returns how many more bytes that needs.
func (p *region) eachVerified(data []byte, at *batchPosition, visit func(batch.Batch) error) (missing int64, _ error) {
	unread := p.from + p.length - at.position - int64(len(data))
	for len(data) > 0 {
		b, rest, err := batch.Next(data)
		if unread > 0 && len(rest) < batch.HeaderSize && err == nil {
			return batch.HeaderSize, nil
		}
		if unread > 0 && errors.Is(err, io.ErrUnexpectedEOF) {
			return missingOfBatch(data) + batch.HeaderSize, nil
		}
		if err != nil {
			return 0, p.undecodable(data[:len(data)-len(rest)], at.position, err)
		}
		if b.VerifyCRC() != nil {
			return 0, p.reader.verifyAt(b, at.position)
		}
		if base := b.BaseOffset(); base < at.least {
			err = fmt.Errorf("base offset is %d, want %d or more", base, at.least)
		} else if base > at.least {
			err = checkFollower(b.LastOffset(), at.least, rest)
		}
		if err != nil {
			return 0, p.reader.corrupt(at.position, err.Error(), "", "")
		}
		if err := visit(b); err != nil {
			return 0, err
		}
		at.position += int64(len(b))
		at.least = b.NextOffset()
		data = rest
	}
	return 0, nil
}

// missingOfBatch takes the beginning of a batch, and returns 0 if that does not tell its length.
func missingOfBatch(begun []byte) int64 {
	if len(begun) < batch.HeaderSize {
		return 0
	}
	return int64(legacyHeader(begun).Size() - len(begun)) // all formats have the length in one place
}

// streamVerified is [region.eachVerified] for a region that it reads in steps. It returns the buffer, which it may have replaced.
func (p *region) streamVerified(ctx context.Context, buf []byte, visit func(batch.Batch) error) (_ []byte, err error) {
	at := batchPosition{position: p.from, least: p.reader.segment.base}
	end := p.from + p.length
	var data []byte // from at on
	for missing := int64(0); at.position < end && err == nil; {
		step := region{reader: p.reader, from: at.position + int64(len(data))}
		unread := end - step.from
		step.length = min(missing, unread)
		// Completing a large batch where it is takes one more read, which costs less than moving it to the front of the buffer.
		if len(data) <= smallBatchBytes || step.length > int64(cap(data)-len(data)) {
			step.length = min(max(missing, readAheadBytes), unread)
			buf = append(slices.Grow(buf[:0], len(data)+int(min(step.length+readAheadBytes, unread))), data...)
			data = buf
		}
		if data, err = step.appendTo(data); err != nil {
			return buf, err
		}
		before := at.position
		missing, err = p.eachVerified(data, &at, visit)
		data = data[at.position-before:]
		err = cmp.Or(err, ctx.Err())
	}
	return buf, err
}

// undecodable tells a batch of an old format from damage. framed is empty if not even its end is known.
func (p *region) undecodable(framed []byte, position int64, err error) error {
	if _, isOld := errors.AsType[*batch.MagicError](err); isOld && len(framed) > 0 && verify(framed) == nil {
		return &BatchError{Offset: legacyHeader(framed).BaseOffset, Err: err}
	}
	return p.reader.corrupt(position, err.Error(), "", "")
}

// ReadRaw returns the bytes of whole batches from the one that holds or follows fetch: those whose base offset is below
// limit, as many as fit into maxBytes, but always the first one, however large it is. It continues into later segments.
// At or above the log end, and at or above limit, it returns no bytes and no error. It does not wait for an append, and
// blocks on the device.
//
// Batches that this Log has not appended are verified when they are first read. A read ends before a damaged one, and the read that
// begins with it fails with a [*ChecksumError] or a [*CorruptionError].
//
// Errors are [*OffsetTooLowError] below the log start, [*OffsetBelowLocalStartError], [*ArgumentError] for an offset in
// a hole of more than 2^31-1 offsets, and of class [ErrStorage].
func (l *Log) ReadRaw(fetch, limit int64, maxBytes int) (RawRead, error) {
	for {
		plan, err := l.PlanRead(fetch, limit, maxBytes)
		if err != nil {
			return RawRead{}, err
		}
		out, err := plan.Bytes()
		plan.Release()
		if !errors.Is(err, ErrTruncated) {
			return out, err
		}
	}
}

// ReadRegions is [Log.ReadRaw] without the copy: it returns the location of the bytes. The caller releases the
// regions. Apart from that verification, it reads batch headers only.
func (l *Log) ReadRegions(fetch, limit int64, maxBytes int) (*Regions, error) {
	return l.readRegions(fetch, limit, maxBytes, false)
}

// readRegions is ReadRegions. verifies says that the caller checks every batch itself.
func (l *Log) readRegions(fetch, limit int64, maxBytes int, verifies bool) (*Regions, error) {
	for {
		plan, err := l.PlanRead(fetch, limit, maxBytes)
		if err != nil {
			return nil, err
		}
		plan.verifies = verifies
		out, err := plan.Regions()
		plan.Release()
		if !errors.Is(err, ErrTruncated) {
			return out, err
		}
	}
}

// StoredBatchError gives the location of a batch that does not decode. It comes inside a [*BatchError].
type StoredBatchError struct {
	Path     string
	Position int64
	Err      error
}

func (e *StoredBatchError) Error() string {
	return fmt.Sprintf("%s, position %d: %v", e.Path, e.Position, e.Err)
}

// Unwrap returns the cause, an error of package batch.
func (e *StoredBatchError) Unwrap() error { return e.Err }
