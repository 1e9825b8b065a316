package batch

// CopyRecords adds the records of from for which keep returns true, with their offsets and timestamps. keep gets the position of
// each record in from, beginning with 0. Records stream from one codec into the other, so a compressing builder never holds a
// whole one. Keys, values and headers are copied unchecked: [Batch.Scan] checks them. As with [Builder.AddAt], errors, here also a
// [*DecodeError], are returned by [Builder.Build].
func (b *Builder) CopyRecords(from Batch, l Limits, keep func(index int) bool) {
	b.copyRecords(from, l, 0, func(index, delta int32) (int64, bool) {
		return from.BaseOffset() + int64(delta), keep(int(index))
	})
}

// copyRecords copies the records for which place returns an offset. It fails once the batch exceeds a maxBytes above 0.
func (b *Builder) copyRecords(from Batch, l Limits, maxBytes int, place func(index, delta int32) (int64, bool)) {
	var s recordScanner
	s.resetStreaming(from, l)
	defer s.close()
	for b.err == nil && s.begin() {
		s.left = s.size
		s.prefix()
		offset, keep := place(s.index, s.raw.offsetDelta)
		keep = keep && s.fault == nil && b.beginRecord(offset, from.timestampAt(s.raw.timestampDelta), int64(s.left))
		s.pass(s.left, func(p []byte) {
			if !keep {
				return
			}
			out := b.output()
			*out = append(*out, p...)
			b.flushIfEnough()
			if maxBytes > 0 && len(b.buf) > maxBytes {
				b.err = refuse(TooLarge, sizeError(len(b.buf), int64(maxBytes)))
			}
			s.failField(b.err)
		})
		s.end(s.fault)
	}
	if b.err == nil {
		b.err = s.err
	}
}
