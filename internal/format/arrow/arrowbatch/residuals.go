package arrowbatch

import (
	"math/bits"
	"unsafe"
)

// transform converts between integers of one width and the planes of their residuals; see [planeHeader].
type transform interface {
	// split writes the planes of at least two values to space, which has their size.
	split(values, space []byte) planeHeader
	// join is the inverse of split.
	join(values, planes []byte, h planeHeader)
	// repeats reports whether many of the values have occurred before.
	repeats(values []byte) bool
}

// transforms has one for each width in bytes.
var transforms = map[int]transform{1: words[uint8]{}, 2: words[uint16]{}, 4: words[uint32]{}, 8: words[uint64]{}}

type word interface {
	uint8 | uint16 | uint32 | uint64
}

type words[T word] struct{}

func asWords[T word](b []byte) []T {
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/int(unsafe.Sizeof(T(0))))
}

// zigzag maps the signed numbers 0, -1, 1, -2 and so on to 0, 1, 2, 3.
func zigzag[T word](n T) T { return n<<1 ^ -(n >> (8*unsafe.Sizeof(n) - 1)) }

func (words[T]) split(b, space []byte) planeHeader {
	values := asWords[T](b)
	h := planeHeader{method: fromPrevious, integers: integers{width: len(b) / len(values), count: len(values)}}
	base, extract := values[0], planeFromPrevious[T]
	if !neighboursAreClose(values) {
		h.method = fromMinimum
		base, extract = signedMinimum(values), planeFromMinimum[T]
	}
	h.base = uint64(base)
	usedBits := extract(space, values, base, 0)
	h.planes = (bits.Len64(uint64(usedBits)) + 7) / 8
	for k := 1; k < h.planes; k++ {
		extract(space[k*len(values):], values, base, 8*uint(k))
	}
	return h
}

// neighboursAreClose reports whether, in a sample, a value differs from the previous one by at least a bit less than from a distant one.
func neighboursAreClose[T word](values []T) bool {
	const samples, prime = 64, 1_000_003
	saved := 0
	for i := range samples {
		at := 1 + int(int64(i)*prime%int64(len(values)-1))
		distant := (at + len(values)/3 + i) % len(values)
		saved += bits.Len64(uint64(zigzag(values[at]-values[distant]))) - bits.Len64(uint64(zigzag(values[at]-values[at-1])))
	}
	return saved >= samples
}

func signedMinimum[T word](values []T) T {
	least := ^T(0)
	sign := least ^ least>>1
	for _, v := range values {
		least = min(least, v^sign)
	}
	return least ^ sign
}

// planeFromMinimum writes the plane that begins at a bit, and returns the bits that any residual has.
func planeFromMinimum[T word](plane []byte, values []T, minimum T, bit uint) (used T) {
	plane = plane[:len(values)]
	for i, v := range values {
		residual := v - minimum
		used |= residual
		plane[i] = byte(uint64(residual) >> (bit & 63))
	}
	return used
}

// planeFromPrevious is like [planeFromMinimum].
func planeFromPrevious[T word](plane []byte, values []T, previous T, bit uint) (used T) {
	plane = plane[:len(values)]
	for i, v := range values {
		residual := zigzag(v - previous)
		previous = v
		used |= residual
		plane[i] = byte(uint64(residual) >> (bit & 63))
	}
	return used
}

func (words[T]) join(b, planes []byte, h planeHeader) {
	values := asWords[T](b)
	var minimum T
	if h.method == fromMinimum {
		minimum = T(h.base)
	}
	// Nearly all columns have at most two planes, which take one pass.
	switch h.planes {
	case 0:
		for i := range values {
			values[i] = minimum
		}
	case 1:
		for i, low := range planes[:len(values)] {
			values[i] = minimum + T(low)
		}
	default:
		high := planes[len(values):][:len(values)]
		for i, low := range planes[:len(values)] {
			values[i] = minimum + T(uint16(low)|uint16(high[i])<<8)
		}
	}
	for k := 2; k < h.planes; k++ {
		for i, part := range planes[k*len(values):][:len(values)] {
			values[i] += T(uint64(part) << (8 * uint(k) & 63))
		}
	}
	if h.method == fromPrevious {
		previous := T(h.base)
		for i, residual := range values {
			previous += residual>>1 ^ -(residual & 1)
			values[i] = previous
		}
	}
}

func (words[T]) repeats(b []byte) bool {
	const slotBits, golden = 11, 0x9E3779B97F4A7C15
	var seen [1 << slotBits]T
	values := asWords[T](b)
	values = values[:min(len(values), 4*len(seen))]
	repeated := 0
	for _, v := range values {
		slot := &seen[uint64(v)*golden>>(64-slotBits)]
		if *slot == v {
			repeated++
		}
		*slot = v
	}
	return repeated >= len(values)/8
}
