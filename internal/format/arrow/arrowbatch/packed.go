package arrowbatch

import (
	"errors"
	"math/bits"
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
)

// The codec [Packed] has the methods of [Planes], and these. The first two are for the buffer after an array's validity bitmap:
//
//	size     i64      after decoding
//	method   u8       packedNumbers or packedText
//	flags    u8
//	width    u8       bytes of a number, or of an offset
//	count    uvarint  numbers or texts, with nulls
//	scale    uvarint  the factor of integers, or the decimal digits of floats; 1 for text
//	entries  series   only with a dictionary: its numbers, or where each of its texts ends
//	values   series   the numbers, or their indices in the dictionary
//	rest              what the buffer has after its numbers or offsets
//
// The third buffer of packed text has its size, the method dictionaryText, and then a buffer of the codec [Planes]. That has the texts
// of the dictionary, and what the array's buffer has after its texts.
const (
	packedNumbers  = 3
	packedText     = 4
	dictionaryText = 5
	hexRecords     = 6 // depends on no other buffer; see [packHexRecords]
)

// The flags.
const (
	omitsNulls    = 1 // there are no values for nulls, which are read as zero bytes or as empty texts
	hasDictionary = 2
	isFloat       = 4 // each number is an integer divided by a power of ten
)

// maxPackedValues bounds the count, and so the memory for unpacking, in which any value takes eight bytes.
const maxPackedValues = 1 << 20

var errBadPacking = errors.New("malformed packed array")

// methodOf returns that of a buffer of the codec [Planes] or [Packed].
func methodOf(b []byte) byte {
	if len(b) <= 8 || le.Uint64(b) == storedRaw {
		return noIntegers
	}
	return b[8]
}

// packer is the memory for packing or unpacking one array.
type packer struct {
	packedArray
	integers [3][]int64
	table    []uint32
	texts    []dictionaryEntry
	bytes    []byte
	out      []byte
}

var packers = sync.Pool{New: func() any { return new(packer) }}

func newPacker() *packer { return packers.Get().(*packer) }

func (p *packer) release() {
	clear(p.entries.runs)
	clear(p.values.runs)
	p.rest, p.validity, p.text = nil, nil, nil
	packers.Put(p)
}

// space returns n integers of any content, in one of the packer's slots.
func (p *packer) space(slot, n int) []int64 {
	p.integers[slot] = slices.Grow(p.integers[slot][:0], n)
	return p.integers[slot][:n]
}

// packedArray is a parsed array. Unpacking one that was parsed fails only if its texts do not have the declared size.
type packedArray struct {
	method, flags   int
	width, count    int
	scale           uint64
	entries, values series
	rest            []byte
	validity        []byte // not compressed
	text            []byte // of the dictionary, with zstdSlack
	textSize        int    // of the array's third buffer
}

// parse takes the two or three buffers of an array. It decompresses only the bitmap, into a space that may be nil, and the dictionary.
func (p *packer) parse(buffers [][]byte, bitmapSpace []byte) (err error) {
	if p.validity, err = Planes.decompress(buffers[0], bitmapSpace); err != nil {
		return err
	}
	r := fieldReader{rest: buffers[1][8:]}
	p.method, p.flags, p.width = r.byte(), r.byte(), r.byte()
	count := r.uvarint()
	p.scale = r.uvarint()
	if r.isBroken || count > maxPackedValues || p.flags&^(omitsNulls|hasDictionary|isFloat) != 0 {
		return errBadPacking
	}
	p.count = int(count)
	if p.flags&hasDictionary != 0 {
		if err := p.entries.parse(&r, p.count); err != nil {
			return err
		}
	}
	if err := p.values.parse(&r, p.count); err != nil {
		return err
	}
	p.rest = r.rest
	if p.flags&hasDictionary != 0 && (p.values.low < 0 || p.values.high >= int64(p.entries.count)) {
		return errors.New("an index outside the dictionary")
	}
	if p.flags&omitsNulls != 0 && 8*len(p.validity) < p.count {
		return errors.New("the validity bitmap is too short")
	}
	if p.values.count != p.valuesBefore(p.count) {
		return errors.New("the number of packed values is wrong")
	}
	size := int(Packed.decodedSize(buffers[1])) - len(p.rest)
	if p.method == packedText {
		return p.parseText(size, buffers[2])
	}
	return p.checkNumbers(size)
}

// valuesBefore returns how many values the rows before one have.
func (a *packedArray) valuesBefore(row int) int {
	if a.flags&omitsNulls == 0 || row == 0 {
		return row
	}
	return bitutil.CountSetBits(a.validity, 0, row)
}

// unpackArray decodes the buffers of a packed array. Each element of spaces is nil or as [Codec.decompress] needs it, and is replaced.
func unpackArray(buffers, spaces [][]byte) error {
	p := newPacker()
	defer p.release()
	if err := p.parse(buffers, spaces[0]); err != nil {
		return err
	}
	spaces[0] = p.validity
	for i := 1; i < len(buffers); i++ {
		if spaces[i] == nil {
			spaces[i] = make([]byte, Packed.spaceFor(buffers[i]))
		}
		spaces[i] = spaces[i][:Packed.decodedSize(buffers[i])]
	}
	copy(spaces[1][len(spaces[1])-len(p.rest):], p.rest)
	var err error
	if p.method == packedText {
		err = p.unpackText(spaces[1], spaces[2])
	} else {
		p.unpackNumbers(spaces[1])
	}
	for i := range spaces {
		spaces[i] = slices.Clip(spaces[i])
	}
	return err
}

// spread moves the values at the start of rows to the rows that are not null, and gives the others a filler.
func (a *packedArray) spread(rows []int64, filler int64) {
	next := a.values.count
	for end := len(rows); end > next; {
		start := (end - 1) &^ 63
		present := bitmapWord(a.validity, start, end)
		if bits.OnesCount64(present) == end-start {
			next -= end - start
			copy(rows[start:end], rows[next:])
		} else {
			for row := end - 1; row >= start; row-- {
				bit := int(present >> (row & 63) & 1)
				next -= bit
				v := rows[next]
				if bit == 0 {
					v = filler
				}
				rows[row] = v
			}
		}
		end = start
	}
}

// bitmapWord returns up to 64 bits, from a multiple of 64 on.
func bitmapWord(bitmap []byte, start, end int) uint64 {
	if end-start == 64 {
		return le.Uint64(bitmap[start/8:])
	}
	var word [8]byte
	copy(word[:], bitmap[start/8:])
	return le.Uint64(word[:]) & (1<<(end-start) - 1)
}

// packable describes an array to the packer.
type packable struct {
	kind         packableKind
	width, count int
	hasNulls     bool
}

type packableKind uint8

const (
	notPackable packableKind = iota
	integerValues
	floatValues
	textValues
	listOffsets
)

func packableOf(t arrow.DataType, n node) packable {
	a := packable{count: int(n.length), hasNulls: n.nulls > 0}
	content := integersIn(t, a.count)
	switch _, hasOffsets := t.(arrow.OffsetsDataType); {
	case t.ID() == arrow.FLOAT32 || t.ID() == arrow.FLOAT64:
		a.kind, a.width = floatValues, t.(arrow.FixedWidthDataType).Bytes()
	case t.ID() == arrow.DECIMAL128:
		a.kind, a.width = integerValues, arrow.Decimal128SizeBytes
	case content.width == 0:
	case bufferCount(t) == 3:
		a.kind, a.width = textValues, content.width
	case hasOffsets:
		a.kind, a.width = listOffsets, content.width
	default:
		a.kind, a.width = integerValues, content.width
	}
	return a
}

// arraysToPack returns the description of each array that is worth trying, at the index of its first buffer, and the spans of the
// buffers; see [recompression]. The schema has passed [Message.Check].
func (m Message) arraysToPack(schema *arrow.Schema) (arrays []packable, spans []uint8) {
	arrays, spans = make([]packable, len(m.buffers)), slices.Repeat([]uint8{1}, len(m.buffers))
	m.eachArray(schema, func(t arrow.DataType, n node, first int) {
		a := packableOf(t, n)
		if a.kind == notPackable || n.length < minIntegers || n.length >= maxPackedValues || n.nulls == n.length {
			return
		}
		arrays[first] = a
		clear(spans[first:][:bufferCount(t)])
		spans[first] = uint8(bufferCount(t))
	})
	return arrays, spans
}

// packedSpans returns the spans of the buffers of a message with the codec [Packed]. A buffer whose method is out of place is left
// to [Codec.decompress], which refuses it.
func (m Message) packedSpans() []uint8 {
	spans := make([]uint8, len(m.buffers))
	for i := 0; i < len(spans); i += int(spans[i]) {
		spans[i] = uint8(packedSpan(m.buffers[i:]))
	}
	return spans
}

// packedSpan returns how many of the first buffers are one packed array, or 1.
func packedSpan(buffers [][]byte) int {
	switch {
	case len(buffers) >= 2 && methodOf(buffers[1]) == packedNumbers:
		return 2
	case len(buffers) >= 3 && methodOf(buffers[1]) == packedText && methodOf(buffers[2]) == dictionaryText:
		return 3
	}
	return 1
}

// checkPackedLayout refuses packed buffers that depend on those of another array, which a projection would leave out.
func (m Message) checkPackedLayout(schema *arrow.Schema) (err error) {
	m.eachArray(schema, func(t arrow.DataType, _ node, first int) {
		buffers := m.buffers[first:][:bufferCount(t)]
		span := packedSpan(buffers)
		for i, b := range buffers {
			if method := methodOf(b); method >= packedNumbers && method <= dictionaryText && (i == 0 || i >= span) {
				err = corrupt("buffer %d is packed, and is not in its place", first+i)
			}
		}
	})
	return err
}

// packArray sets the elements of packed for those of an array's buffers that it can pack, and leaves the others nil.
func packArray(a packable, buffers, packed [][]byte) (err error) {
	p := newPacker()
	defer p.release()
	var validity []byte
	if a.hasNulls && 8*len(buffers[0]) >= a.count {
		validity = buffers[0]
	}
	if a.kind == textValues {
		packed[1], packed[2], err = p.packText(a, validity, buffers[1], buffers[2])
		if packed[1] != nil || err != nil {
			return err
		}
		packed[2] = packHexRecords(buffers[2], firstTextLength(buffers[1], a.width))
	}
	if a.kind == textValues || a.kind == listOffsets {
		a.count++
		validity = nil
	}
	packed[1], err = p.packNumbers(a, validity, buffers[1])
	return err
}
