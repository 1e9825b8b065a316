package kafkalog

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/batch"
)

// Raw reads hand out bytes that nobody may check again: by default, librdkafka verifies no checksum. So what this process has not
// appended is verified before it is first handed out, and a segment remembers which of its bytes have passed.

const (
	// verifyStep is how much is read at once. It fits into the processor's cache, so the checksum costs little after the copy.
	verifyStep = 256 << 10
	// maxVerifiedSpans bounds what a segment remembers. Beyond it the shortest span is forgotten, and verified again if it is read.
	maxVerifiedSpans = 64
)

var verifyBuffers = sync.Pool{New: func() any { return new([verifyStep]byte) }}

// byteSpan is the positions from one up to another.
type byteSpan struct{ from, to int64 }

// verifiedBytes is what raw reads have found in a segment. It is safe for concurrent use.
type verifiedBytes struct {
	mu    sync.Mutex
	spans []byteSpan // whole batches; no two touch

	reported atomic.Int64 // 1 + the position of the damage that was reported last
}

func (v *verifiedBytes) covers(span byteSpan) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.ContainsFunc(v.spans, func(s byteSpan) bool { return s.from <= span.from && span.to <= s.to })
}

func (v *verifiedBytes) add(span byteSpan) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.spans = slices.DeleteFunc(v.spans, func(s byteSpan) bool {
		touches := s.from <= span.to && span.from <= s.to
		if touches {
			span = byteSpan{min(span.from, s.from), max(span.to, s.to)}
		}
		return touches
	})
	if len(v.spans) == maxVerifiedSpans {
		slices.SortFunc(v.spans, func(a, b byteSpan) int { return int((b.to - b.from) - (a.to - a.from)) })
		v.spans = v.spans[:maxVerifiedSpans-1]
	}
	v.spans = append(v.spans, span)
}

// keepVerified returns where the range that a selection has taken from a segment ends. That is before its first damaged batch, so that
// the reader gets what precedes the damage, and then the error.
func (sel *selection) keepVerified(r *segmentReader, from, to int64) (int64, error) {
	s := r.segment
	unseen := byteSpan{from, min(to, s.openedAt)}
	if sel.verifies || unseen.from >= unseen.to || s.verified.covers(unseen) {
		return to, nil
	}
	began := s.env.now()
	walk := r.walk(from)
	defer walk.close()
	err := walk.verifyTo(unseen.to)
	if walk.position > from {
		s.verified.add(byteSpan{from, walk.position})
	}
	if _, isCold := (&region{reader: *r, from: from, length: walk.position - from}).coldFile(); isCold {
		s.env.paceColdRead(s.env.now().Sub(began))
	}
	if err == nil {
		return to, nil
	}
	if walk.position > from && !errors.Is(err, ErrTruncated) {
		sel.last, sel.done = walk.least-1, true
		return walk.position, nil
	}
	s.reportDamage(from, max(sel.first, s.base), err)
	return from, err
}

func (s *segment) reportDamage(position, offset int64, err error) {
	_, isCorrupt := errors.AsType[*CorruptionError](err)
	_, hasWrongChecksum := errors.AsType[*ChecksumError](err)
	if (isCorrupt || hasWrongChecksum) && s.verified.reported.Swap(position+1) != position+1 {
		s.env.events.DamagedBatch(DamagedBatchEvent{File: s.file.Path(), Position: position, Offset: offset, Err: err})
	}
}

// verifyTo checks the checksums and offsets of the batches up to the position end. After an error the walker is at the batch in question.
func (w *walker) verifyTo(end int64) error {
	pooled := verifyBuffers.Get().(*[verifyStep]byte)
	defer verifyBuffers.Put(pooled)
	in := readAhead{reader: w.reader, buf: pooled[:], end: end}
	for w.position < end {
		head, err := in.bytes(w.position, int(min(batch.HeaderSize, end-w.position)))
		if err != nil {
			return err
		}
		h, err := decodeHeader(head, end-w.position)
		if err == nil {
			err = w.checkOffsets(&h)
		}
		if err != nil {
			return w.reader.corrupt(w.position, err.Error(), "", "")
		}
		whole, err := in.bytes(w.position, h.Size())
		if err == nil {
			err = w.reader.verifyAt(whole, w.position)
		}
		if err != nil {
			return err
		}
		w.position += int64(h.Size())
		w.least = h.NextOffset()
	}
	return nil
}

// readAhead reads a segment forwards in large steps, and each byte once.
type readAhead struct {
	reader *segmentReader
	end    int64
	buf    []byte
	data   []byte // part of buf
	at     int64  // position of data
}

// bytes returns n bytes at a position that is not below the last one. They are valid until the next call.
func (a *readAhead) bytes(position int64, n int) ([]byte, error) {
	a.data = a.data[min(position-a.at, int64(len(a.data))):]
	a.at = position
	if len(a.data) >= n {
		return a.data[:n], nil
	}
	if n > len(a.buf) {
		a.buf = make([]byte, n)
	}
	kept := copy(a.buf, a.data)
	a.data = a.buf[:min(int64(len(a.buf)), a.end-position)]
	return a.data[:n], a.reader.readAt(a.data[kept:], position+int64(kept))
}
