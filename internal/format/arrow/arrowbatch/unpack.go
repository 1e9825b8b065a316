package arrowbatch

import "slices"

const (
	// lengthBytes precede each buffer of a compressed message.
	lengthBytes = 8
	// Arrow's libraries handle each buffer of a compressed message as a task of its own. That pays if zstd has one part in keptFraction.
	keptFraction = 8
)

// UnpackSpace returns how many bytes [Message.Unpack] needs.
func (m Message) UnpackSpace() int { return m.DecompressSpace() + lengthBytes*len(m.buffers) }

// Unpack converts a message with the codec [Packed] for an Arrow library that reads zstd. It compresses nothing, which would take
// several times as long as the rest of a scan. Buffers that have only zstd, such as texts that rarely repeat, stay compressed unless
// they are a small part of the message. The result aliases m and space, which has [Message.UnpackSpace] bytes of any content.
func (m Message) Unpack(space []byte) (Message, error) {
	spans := m.packedSpans()
	isKept := func(i int) bool { return spans[i] == 1 && isPlainZstd(m.buffers[i]) }
	rest, keptBytes := m, int64(0)
	rest.buffers = slices.Clone(m.buffers)
	for i, b := range m.buffers {
		if isKept(i) {
			keptBytes += m.Codec.decodedSize(b)
			rest.buffers[i] = nil
		}
	}
	if keptBytes*keptFraction <= m.DecodedSize() {
		plain, _, err := m.Decompress(space)
		return plain, err
	}

	// Each buffer is decoded behind the place of its length.
	framed, spaces := make([][]byte, len(m.buffers)), make([][]byte, len(m.buffers))
	for i, b := range m.buffers {
		n := lengthBytes + m.Codec.spaceFor(b)
		framed[i], spaces[i], space = space[:0:n], space[lengthBytes:n:n], space[n:]
	}
	r := recompression{from: rest, to: None, buffers: slices.Clone(spaces)}
	out, err := r.finish()
	if err != nil {
		return Message{}, err
	}
	out.Codec = Zstd
	for i, raw := range out.buffers {
		switch stored := m.buffers[i]; {
		case isKept(i):
			out.buffers[i] = appendPlainZstd(framed[i], stored)
		case len(raw) == 0:
		case le.Uint64(stored) == storedRaw:
			out.buffers[i] = stored
		case &raw[0] == &spaces[i][0]:
			out.buffers[i] = le.AppendUint64(framed[i], storedRaw)[:lengthBytes+len(raw)]
		default: // it shares the bytes of an equal buffer
			out.buffers[i] = append(le.AppendUint64(framed[i], storedRaw), raw...)
		}
	}
	return out, nil
}
