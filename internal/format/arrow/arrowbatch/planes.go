package arrowbatch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/klauspost/compress/zstd"
)

// A buffer of a message with the codec [Planes] is empty, or stored raw as in Arrow IPC, or:
//
//	size     i64      after decoding
//	method   u8       0: the frames have the buffer itself, and the next four fields are absent
//	width    u8       bytes of an integer: 1, 2, 4 or 8
//	planes   u8       at most width
//	count    uvarint  integers at the start of the buffer
//	base     uvarint
//	zstd frames       of the planes, each of count bytes, and then of the rest of the buffer
//
// Plane k has byte k of each integer's residual, least significant first. The bytes without a plane are zero. Arithmetic wraps
// at the width, and the bytes under nulls and in padding come back too.
const (
	noIntegers   = 0
	fromMinimum  = 1 // the residual is the integer minus base
	fromPrevious = 2 // it is the integer minus the previous one, or base for the first, in zigzag form
)

// minIntegers is the count below which the frames of the planes would take more than they save.
const minIntegers = 32

const planeWindow = 128 << 10

// planeEncoder also applies Huffman coding to input without repetitions, as a plane often is.
var planeEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false), zstd.WithWindowSize(planeWindow),
		zstd.WithAllLitEntropyCompression(true))
})

// planeSpaces has buffers for uncompressed planes, and for output whose size is not known yet.
var planeSpaces = sync.Pool{New: func() any { return new([]byte) }}

func borrowSpace(size int) *[]byte {
	space := planeSpaces.Get().(*[]byte)
	*space = slices.Grow((*space)[:0], size)[:size]
	return space
}

// integers describes the start of a buffer. It is zero for a buffer of something else.
type integers struct{ width, count int }

// integersOf describes each buffer of a message that has a schema.
func (m Message) integersOf(schema *arrow.Schema) ([]integers, error) {
	if err := m.Check(schema); err != nil {
		return nil, err
	}
	all := make([]integers, len(m.buffers))
	m.eachArray(schema, func(t arrow.DataType, n node, first int) {
		if found := integersIn(t, int(n.length)); found.count > 0 {
			all[first+1] = found // after the validity bitmap
		}
	})
	return all, nil
}

// integersIn describes the values or offsets of an array. Floats are left out: most have few digits, and repeat as a whole.
func integersIn(t arrow.DataType, length int) integers {
	switch t.ID() {
	case arrow.STRING, arrow.BINARY, arrow.LIST, arrow.MAP:
		return integers{width: 4, count: length + 1}
	case arrow.LARGE_STRING, arrow.LARGE_BINARY, arrow.LARGE_LIST:
		return integers{width: 8, count: length + 1}
	case arrow.INT8, arrow.INT16, arrow.INT32, arrow.INT64, arrow.UINT8, arrow.UINT16, arrow.UINT32, arrow.UINT64,
		arrow.DATE32, arrow.DATE64, arrow.TIME32, arrow.TIME64, arrow.TIMESTAMP, arrow.DURATION, arrow.DECIMAL32, arrow.DECIMAL64:
		return integers{width: t.(arrow.FixedWidthDataType).Bytes(), count: length}
	}
	return integers{}
}

// planeHeader has the fields before the frames.
type planeHeader struct {
	method, planes int
	integers       integers
	base           uint64
}

func (h planeHeader) appendTo(b []byte) []byte {
	b = append(b, byte(h.method), byte(h.integers.width), byte(h.planes))
	b = binary.AppendUvarint(b, uint64(h.integers.count))
	return binary.AppendUvarint(b, h.base)
}

// parsePlaneHeader checks that the integers fit a buffer of size bytes.
func parsePlaneHeader(b []byte, size int) (h planeHeader, frames []byte, err error) {
	if len(b) < 3 {
		return h, nil, errTruncatedPlanes
	}
	h.method = int(b[0])
	h.integers.width = int(b[1])
	h.planes = int(b[2])
	if h.method > fromPrevious || transforms[h.integers.width] == nil || h.planes > h.integers.width {
		return h, nil, fmt.Errorf("method %d with %d planes of integers of %d bytes", h.method, h.planes, h.integers.width)
	}
	count, countBytes := binary.Uvarint(b[3:])
	if countBytes <= 0 {
		return h, nil, errTruncatedPlanes
	}
	base, baseBytes := binary.Uvarint(b[3+countBytes:])
	if baseBytes <= 0 {
		return h, nil, errTruncatedPlanes
	}
	if count > uint64(size/h.integers.width) {
		return h, nil, fmt.Errorf("%d integers of %d bytes in a buffer of %d", count, h.integers.width, size)
	}
	h.integers.count = int(count)
	h.base = base
	return h, b[3+countBytes+baseBytes:], nil
}

var errTruncatedPlanes = errors.New("truncated header of byte planes")

// compressPlanes appends what follows the size of a buffer that is not empty.
func compressPlanes(out, raw []byte, content integers) ([]byte, error) {
	if content.count < minIntegers || content.count > len(raw)/content.width {
		return appendZstd(append(out, noIntegers), raw)
	}
	encoder, err := planeEncoder()
	if err != nil {
		return nil, err
	}
	t := transforms[content.width]
	values := readable(raw[:content.count*content.width])
	space := borrowSpace(len(values))
	defer planeSpaces.Put(space)
	h := t.split(values, *space)

	start := len(out)
	out = h.appendTo(out)
	for plane := range slices.Chunk((*space)[:h.planes*content.count], content.count) {
		out = encoder.EncodeAll(plane, out)
	}
	if rest := raw[len(values):]; len(rest) > 0 {
		out = encoder.EncodeAll(rest, out)
	}
	// Each plane pays anew for which of a few wide values a row has, as with hashes that repeat. zstd alone pays once.
	if h.planes <= 2 || len(out)-start <= content.count || !t.repeats(values) {
		return out, nil
	}
	whole, err := appendZstd([]byte{noIntegers}, raw)
	if err == nil && len(whole) < len(out)-start {
		out = append(out[:start], whole...)
	}
	return out, err
}

// isPlainZstd reports whether a whole buffer differs from one with the codec [Zstd] only by its method.
func isPlainZstd(b []byte) bool { return len(b) > 8 && le.Uint64(b) != storedRaw && b[8] == noIntegers }

// appendPlainZstd appends such a buffer as the codec [Zstd] has it.
func appendPlainZstd(out, b []byte) []byte { return append(append(out, b[:8]...), b[9:]...) }

// decompressPlanes fills raw, which is aligned, from what follows the size of a buffer.
func decompressPlanes(raw, b []byte) error {
	if len(b) > 0 && b[0] == noIntegers {
		return decompressZstd(raw, b[1:])
	}
	h, frames, err := parsePlaneHeader(b, len(raw))
	if err != nil {
		return err
	}
	valueBytes := h.integers.count * h.integers.width
	planeBytes := h.integers.count * h.planes
	size := planeBytes + len(raw) - valueBytes
	space := borrowSpace(size + zstdSlack)
	defer planeSpaces.Put(space)
	decoded := (*space)[:size]
	if err := decompressZstd(decoded, frames); err != nil {
		return err
	}
	transforms[h.integers.width].join(raw[:valueBytes], decoded[:planeBytes], h)
	copy(raw[valueBytes:], decoded[planeBytes:])
	return nil
}
