package batch

// StreamedRecord is a record of [Batch.Stream], whose fields are read once and in order. It is valid only during the visit.
type StreamedRecord struct {
	Offset    int64
	Timestamp int64 // ms; in a LogAppendTime batch the append time

	scanner recordScanner
	fields  int // of key and value, how many were read
	headers int // -1 until they were read
}

// Stream calls visit for each record in order until it returns false. It gives out keys and values in pieces, so its memory
// does not depend on their size. A corrupt record may be visited in part before the error, a [*DecodeError], is returned. It
// does not verify the checksum, and has the rule of [Batch.Scan] for large zstd windows.
func (b Batch) Stream(l Limits, visit func(*StreamedRecord) bool) error {
	var r StreamedRecord
	s := &r.scanner
	s.resetStreaming(b, l)
	defer s.close()
	for s.begin() {
		s.left = s.size
		s.prefix()
		r.Offset, r.Timestamp, r.fields, r.headers = s.base+int64(s.raw.offsetDelta), b.timestampAt(s.raw.timestampDelta), 0, -1
		if s.fault == nil && !visit(&r) {
			return nil
		}
		r.Finish()
		s.end(s.fault)
	}
	return s.err
}

// NextField reads the key at the first call and the value at the second. It passes the bytes to use, if that is not nil, in
// pieces that are valid during the call. It returns their size, or -1 for null and after the value.
func (r *StreamedRecord) NextField(use func([]byte)) int {
	if r.fields == 2 {
		return -1
	}
	r.fields++
	size := r.scanner.varint()
	r.scanner.pass(size, use)
	return max(size, -1)
}

// Finish skips the rest of the record. It returns the number of headers, and whether the record was intact.
func (r *StreamedRecord) Finish() (headers int, intact bool) {
	if r.headers < 0 {
		r.NextField(nil)
		r.NextField(nil)
		r.headers = max(r.scanner.skipHeaders(), 0)
	}
	return r.headers, r.scanner.fault == nil
}
