package batch

import (
	"io"
)

// Limits bound what reading compressed records may cost. Zero or less means no limit. Uncompressed records are never
// limited: they take no memory that the batch does not.
type Limits struct {
	// MaxRecordBytes is the largest record, as declared by its length, that is decompressed: Kafka's
	// max.decompressed.message.bytes. A larger one is refused before memory is allocated for it.
	MaxRecordBytes int64

	// MaxDecompressedBytes is how many bytes the records of one batch may decompress to in all. Without it a batch can
	// take much time.
	MaxDecompressedBytes int64
}

// RecordReader reads the records of a batch in order. It decompresses as it goes: reading the first record of a large
// batch costs one compression block, and memory holds one block and one record, never the batch. The zero value reads
// nothing; [Batch.Records] makes one and [RecordReader.Reset] aims one at another batch without an allocation.
//
// A record can be a thousand times larger than its batch: set [Limits.MaxRecordBytes], or use [Batch.Scan] or [Batch.Stream].
//
// A reader is for one goroutine. It must be closed, or its codec is not reused.
type RecordReader struct {
	records recordScanner
	base    int64
	baseTS  int64
	maxTS   int64
	lat     bool
	record  Record
}

// Records returns a reader of the batch's records. The batch must not be modified while it is read. It does not verify
// the checksum.
func (b Batch) Records(l Limits) *RecordReader {
	r := new(RecordReader)
	r.Reset(b, l)
	return r
}

// Reset closes the reader and makes it one of b, as if by [Batch.Records].
func (r *RecordReader) Reset(b Batch, l Limits) {
	r.base, r.baseTS, r.maxTS = b.BaseOffset(), b.BaseTimestamp(), b.MaxTimestamp()
	r.lat = b.Attributes().LogAppendTime()
	r.record.Key, r.record.Value, r.record.Headers = nil, nil, r.record.Headers[:0]
	r.records.reset(b, l)
}

// Next moves to the next record and reports whether there is one. At the end, or at the first error, it returns false
// for good; [RecordReader.Err] tells which. The end is an error when the header counts more or fewer records than there
// are.
func (r *RecordReader) Next() bool {
	s := &r.records
	if s.src == nil && !s.done {
		if s.index == s.count && len(s.win) == 0 {
			return false
		}
		if s.index < s.count && r.nextPlain() {
			return true
		}
	}
	if !s.next() {
		return false
	}
	r.fill()
	return true
}

// nextPlain is Next for an uncompressed record without headers whose numbers take one or two bytes each, as most do. For any other
// record, or a malformed one, it reports false and changes nothing.
func (r *RecordReader) nextPlain() bool {
	s := &r.records
	size, at := varintAt(s.win, 0)
	if size < 0 || at+size > len(s.win) {
		return false
	}
	end := at + size
	record := s.win[:end]
	timestampDelta, at := varintAt(record, at+1) // after the attributes
	offsetDelta, at := varintAt(record, at)
	keySize, keyAt := varintAt(record, at)
	valueSize, valueAt := varintAt(record, keyAt+max(keySize, 0))
	if valueAt+max(valueSize, 0) != end-1 || record[end-1] != 0 { // the number of headers
		return false
	}
	out := &r.record
	out.Offset = r.base + int64(offsetDelta)
	out.Timestamp = r.baseTS + int64(timestampDelta)
	if r.lat {
		out.Timestamp = r.maxTS
	}
	out.Key, out.Value, out.Headers = nil, nil, out.Headers[:0]
	if keySize >= 0 {
		out.Key = record[keyAt : keyAt+keySize : keyAt+keySize]
	}
	if valueSize >= 0 {
		out.Value = record[valueAt : end-1 : end-1]
	}
	s.win = s.win[end:]
	s.index++
	return true
}

// NextOrSkip is Next, except that it passes over a record above [Limits.MaxRecordBytes] without holding it in memory, where Next
// fails. skipped is then its size in bytes, and the record has only its offset and timestamp.
func (r *RecordReader) NextOrSkip() (ok bool, skipped int) {
	s := &r.records
	limit := s.limits.MaxRecordBytes
	s.limits.MaxRecordBytes = 0
	ok = s.begin()
	s.limits.MaxRecordBytes = limit
	if !ok {
		return false, 0
	}
	if s.src != nil && limit > 0 && int64(s.size) > limit {
		skipped = s.size
		s.skipKeys = true
		ok = s.end(s.skimLarge())
		s.raw = rawRecord{offsetDelta: s.raw.offsetDelta, timestampDelta: s.raw.timestampDelta}
	} else {
		ok = s.end(s.parseWhole())
	}
	if ok {
		r.fill()
	}
	return ok, skipped
}

func (r *RecordReader) fill() {
	raw := &r.records.raw
	r.record.Offset = r.base + int64(raw.offsetDelta)
	r.record.Timestamp = r.baseTS + raw.timestampDelta
	if r.lat {
		r.record.Timestamp = r.maxTS
	}
	r.record.Key, r.record.Value = raw.key, raw.value
	r.record.Headers = raw.appendHeaders(r.record.Headers[:0], r.record.Headers)
}

// Record returns the record that Next moved to. The struct, its Headers and every byte slice in it are valid until the
// next call of Next, Reset or Close; header keys are strings and stay valid.
func (r *RecordReader) Record() *Record { return &r.record }

// Err returns what ended the records early, a [*DecodeError], or nil.
func (r *RecordReader) Err() error { return r.records.err }

// Close ends the reader and releases its codec. It may be called more than once. Records obtained before must no longer
// be used.
func (r *RecordReader) Close() { r.records.close() }

// recordScanner walks raw records: what [RecordReader] and [Validate] share. It builds no value, so that a walk over
// uncompressed records allocates nothing.
type recordScanner struct {
	raw    rawRecord
	win    []byte  // decoded bytes not read yet
	src    *source // where more come from; nil when the records are not compressed
	base   int64
	index  int32 // of the next record
	count  int32
	limits Limits
	done   bool
	err    error

	size      int   // of the current record, after its length
	left      int   // unread bytes of a record that is streamed
	fault     error // of a record that is streamed
	valueSize int   // of a skimmed record; -1 for null
	skipKeys  bool  // of a large record's key, skim keeps only whether it is null
}

func (s *recordScanner) reset(b Batch, l Limits) {
	s.close()
	s.base, s.index, s.count, s.limits = b.BaseOffset(), 0, b.Count(), l
	s.done, s.err, s.fault, s.skipKeys = false, nil, nil, false // each record sets the other fields
	codec := b.Attributes().Codec()
	if codec == None || len(b) == HeaderSize {
		s.win = b.Payload()
		return
	}
	src, err := newSource(codec, b.Payload(), l.MaxDecompressedBytes)
	if err != nil {
		s.fail(err)
		return
	}
	s.src = src
}

func (s *recordScanner) close() {
	if s.src != nil {
		s.src.release()
		s.src = nil
	}
	s.win = nil
	s.done = true
}

// next parses the next record into s.raw.
func (s *recordScanner) next() bool { return s.begin() && s.end(s.parseWhole()) }

// begin reads the length of the next record, if there is one. The caller consumes the record and calls end.
func (s *recordScanner) begin() bool {
	if s.done {
		return false
	}
	if s.index >= s.count {
		s.finish()
		return false
	}
	size, n := varint32(s.win)
	for n == 0 {
		if err := s.more(errRecordMissing); err != nil {
			return s.end(err)
		}
		size, n = varint32(s.win)
	}
	switch {
	case n < 0:
		return s.end(errVarint)
	case size < 0:
		return s.end(errRecordLength)
	case s.src != nil && s.limits.MaxRecordBytes > 0 && int64(size) > s.limits.MaxRecordBytes:
		return s.end(&RecordTooLargeError{Size: int64(size), Limit: s.limits.MaxRecordBytes})
	}
	s.win, s.size = s.win[n:], int(size)
	return true
}

// end counts the record, or fails with its error.
func (s *recordScanner) end(err error) bool {
	if err != nil {
		s.fail(err)
		return false
	}
	s.index++
	return true
}

// parseWhole brings all of the record into the window and parses it.
func (s *recordScanner) parseWhole() error {
	for len(s.win) < s.size {
		if err := s.more(errRecordLength); err != nil {
			return err
		}
	}
	body := s.win[:s.size:s.size]
	s.win = s.win[s.size:]
	return s.raw.parse(body)
}

// more decodes further bytes into the window. At the end of the input it returns atEnd.
func (s *recordScanner) more(atEnd error) error {
	if s.src == nil {
		return atEnd
	}
	win, err := s.src.fill(s.win)
	if err == io.EOF {
		return atEnd
	}
	s.win = win
	return err
}

// finish checks that nothing follows the last record.
func (s *recordScanner) finish() {
	s.done = true
	switch {
	case s.count < 0:
		s.fail(errRecordCount)
	case len(s.win) > 0:
		s.fail(errRecordsExtra)
	default:
		if err := s.more(io.EOF); err == nil {
			s.fail(errRecordsExtra)
		} else if err != io.EOF {
			s.fail(err)
		}
	}
}

func (s *recordScanner) fail(err error) {
	s.done = true
	s.err = &DecodeError{BaseOffset: s.base, Index: s.index, Err: err}
}
