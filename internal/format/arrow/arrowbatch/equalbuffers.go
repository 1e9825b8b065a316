package arrowbatch

import (
	"bytes"
	"slices"

	flatbuffers "github.com/google/flatbuffers/go"
)

const (
	// minBuffersToCompare keeps the search away from narrow messages, which it could save little.
	minBuffersToCompare = 64
	// maxComparedBytes is more than a compressed buffer of zeros takes.
	maxComparedBytes = 128
)

// equalBuffer says that the buffer at an index has the bytes of an earlier one.
type equalBuffer struct{ at, first int }

// emptyEqualBuffers empties the buffers of zeros that an earlier one equals, and returns where they were. A column without values
// has only those, so recompressing many such columns then takes the time and memory of one. The former list of buffers stays as it is.
// spans, unless nil, shows the buffers of packed arrays, which stay too; see [recompression].
func (m *Message) emptyEqualBuffers(spans []uint8) (emptied []equalBuffer) {
	if len(m.buffers) < minBuffersToCompare {
		return nil
	}
	type content struct {
		zeros      int
		compressed string
	}
	firstWith := map[content]int{}
	m.buffers = slices.Clone(m.buffers)
	for i, b := range m.buffers {
		var key content
		switch {
		case spans != nil && spans[i] != 1:
			continue
		case m.Codec == None && isZeros(b):
			key.zeros = len(b)
		case m.Codec != None && len(b) > 0 && len(b) <= maxComparedBytes:
			key.compressed = string(b)
		default:
			continue
		}
		if first, found := firstWith[key]; found {
			emptied = append(emptied, equalBuffer{at: i, first: first})
			m.buffers[i] = nil
		} else {
			firstWith[key] = i
		}
	}
	return emptied
}

// toStoredForm is [Message.Metadata], except that it changes m so that equal compressed buffers may share one place in the body.
// Every release parses that, and gives each buffer its own place again when it sends the message.
func (m *Message) toStoredForm(b *flatbuffers.Builder) (metadata []byte) {
	if m.Codec == None {
		return m.buildMetadata(b)
	}
	equal := m.emptyEqualBuffers(nil)
	metadata = m.buildMetadata(b)
	const spanBytes = 16 // an offset and a length
	spans := rootTable(metadata).child(messageHeader).vector(batchBuffers, spanBytes)
	for _, each := range equal {
		copy(spans[each.at*spanBytes:][:spanBytes], spans[each.first*spanBytes:])
	}
	return metadata
}

func isZeros(b []byte) bool { return len(b) > 0 && b[0] == 0 && bytes.Equal(b[1:], b[:len(b)-1]) }
