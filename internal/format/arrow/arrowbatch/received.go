package arrowbatch

import (
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
)

// maxPadding is how much longer than its values a writer may leave a buffer.
const maxPadding = 64

// Received remembers the compressed form of the buffers of a decompressed message, so that columns which pass through
// unchanged need not be compressed again. The zero value stands for an uncompressed message.
type Received struct {
	// Codec is the compression that the message arrived with.
	Codec Codec

	buffers map[*byte]receivedBuffer // by the first decompressed byte
}

type receivedBuffer struct {
	compressed  []byte
	decodedSize int
}

// DecompressSpace returns how many bytes [Message.Decompress] needs.
func (m Message) DecompressSpace() (n int) {
	for _, b := range m.buffers {
		n += m.Codec.spaceFor(b)
	}
	return n
}

// DecompressMemory returns about how many bytes [Message.Decompress] has in use at most, its space included. Byte planes are
// decompressed into a buffer of their own before they are joined.
func (m Message) DecompressMemory() int64 {
	if m.Codec.IsOwn() {
		return 2 * m.DecodedSize()
	}
	return m.DecodedSize()
}

// Decompress returns the message without compression, and its former buffers. Both alias m and space, which has
// [Message.DecompressSpace] bytes of any content.
func (m Message) Decompress(space []byte) (Message, Received, error) {
	if m.Codec == None {
		return m, Received{}, nil
	}
	spaces := make([][]byte, len(m.buffers))
	for i, b := range m.buffers {
		n := m.Codec.spaceFor(b)
		spaces[i], space = space[:n:n], space[n:]
	}
	r := recompression{from: m, to: None, buffers: spaces}
	plain, err := r.finish()
	received := Received{Codec: m.Codec}
	// LZ4 is encoded anew, because our decoder accepts sequences of frames that Arrow's C++ library refuses. So are packed
	// arrays, whose buffers depend on each other.
	if err != nil || m.Codec == LZ4 || m.Codec == Packed {
		return plain, received, err
	}
	received.buffers = make(map[*byte]receivedBuffer, len(m.buffers))
	for i, b := range plain.buffers {
		if len(b) > 0 {
			received.buffers[unsafe.SliceData(b)] = receivedBuffer{m.buffers[i], len(b)}
		}
	}
	return plain, received, nil
}

// Spares reports whether [Received.Compress] has the former bytes of any buffer of m.
func (r Received) Spares(m Message) bool {
	return slices.ContainsFunc(m.buffers, func(raw []byte) bool { return r.former(raw).compressed != nil })
}

// former returns the zero value unless raw is a whole buffer that was received.
func (r Received) former(raw []byte) receivedBuffer {
	found := r.buffers[unsafe.SliceData(raw)]
	if padding := found.decodedSize - len(raw); len(raw) == 0 || padding < 0 || padding >= maxPadding {
		return receivedBuffer{}
	}
	return found
}

// Compress is [Message.Compress], except that a buffer which came from [Message.Decompress] gets its former bytes back.
func (r Received) Compress(m Message, schema *arrow.Schema, codec Codec) (_ Message, err error) {
	if m.Codec != None || codec != r.Codec || r.buffers == nil {
		return m.Compress(schema, codec)
	}
	contents := make([]integers, len(m.buffers))
	if codec == Planes {
		if contents, err = m.integersOf(schema); err != nil {
			return Message{}, err
		}
	}
	buffers := make([][]byte, len(m.buffers))
	for i, b := range m.buffers {
		if buffers[i], err = r.compress(b, contents[i]); err != nil {
			return Message{}, err
		}
	}
	m.Codec, m.buffers = codec, buffers
	return m, nil
}

func (r Received) compress(raw []byte, content integers) ([]byte, error) {
	former := r.former(raw)
	switch {
	case former.compressed == nil:
		return r.Codec.compress(raw, content)
	case len(former.compressed) > 8+former.decodedSize: // the writer found that it does not compress
		return append(le.AppendUint64(make([]byte, 0, 8+len(raw)), storedRaw), raw...), nil
	}
	return former.compressed, nil
}
