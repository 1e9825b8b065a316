package arrowbatch

import (
	"bytes"
	"errors"
	"math/bits"
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/cespare/xxhash/v2"
)

var errTextSize = errors.New("packed texts do not have their declared size")

// parseText takes the size of the offsets, and the third buffer. It leaves the offsets of the dictionary in slot 1.
func (p *packer) parseText(size int, third []byte) error {
	p.textSize = int(Packed.decodedSize(third))
	stored := third[9:]
	storedSize := Planes.decodedSize(stored)
	isWellFormed := p.flags&^omitsNulls == hasDictionary && p.scale == 1 && (p.width == 4 || p.width == 8)
	if !isWellFormed || size != (p.count+1)*p.width || storedSize < 0 || storedSize > int64(p.textSize) {
		return errBadPacking
	}
	p.bytes = slices.Grow(p.bytes[:0], int(storedSize)+zstdSlack+8)
	text, err := Planes.decompress(stored, p.bytes)
	if err != nil {
		return err
	}
	p.text = append(p.bytes, text...) // which is there already, unless it was stored raw
	offsets := p.space(1, p.entries.count+2)
	offsets[0] = 0
	p.entries.unpack(offsets[1:])
	offsets[len(offsets)-1] = offsets[len(offsets)-2] // an empty entry for nulls
	if !slices.IsSorted(offsets) || offsets[len(offsets)-1] > storedSize {
		return errors.New("the offsets of a dictionary are out of order")
	}
	return nil
}

// dictionaryOffsets returns what [packer.parseText] has left.
func (p *packer) dictionaryOffsets() []int64 { return p.integers[1][:p.entries.count+2] }

// textRest returns what the array's third buffer has after its texts.
func (p *packer) textRest() []byte { return p.text[p.dictionaryOffsets()[p.entries.count]:] }

// checkTextSize fails if and only if [packer.unpackText] would.
func (p *packer) checkTextSize() error {
	offsets := p.dictionaryOffsets()
	lengths := p.space(2, p.entries.count)
	for i := range lengths {
		lengths[i] = offsets[i+1] - offsets[i]
	}
	size := int64(len(p.textRest()))
	if shortest, longest := boundsOf(lengths); shortest == longest {
		size += shortest * int64(p.values.count)
	} else {
		indices := p.space(0, maxRunValues)
		for i := range p.values.runs {
			r := &p.values.runs[i]
			r.unpack(indices[:r.count])
			size += sumAt(lengths, indices[:r.count])
		}
	}
	if size != int64(p.textSize) {
		return errTextSize
	}
	return nil
}

//go:noinline
func sumAt(values, indices []int64) (sum int64) {
	for _, index := range indices {
		sum += values[index]
	}
	return sum
}

// unpackText fills the start of an aligned buffer of offsets, and all of text, which has zstdSlack.
func (p *packer) unpackText(offsets, text []byte) error {
	indices := p.space(0, p.count)
	p.values.unpack(indices)
	p.spread(indices, int64(p.entries.count))
	rest := p.textRest()
	texts := text[:len(text)-len(rest)]
	var isExact bool
	if p.width == 4 {
		isExact = copyTexts(arrow.GetData[int32](offsets), texts, indices, p.dictionaryOffsets(), p.text)
	} else {
		isExact = copyTexts(arrow.GetData[int64](offsets), texts, indices, p.dictionaryOffsets(), p.text)
	}
	if !isExact {
		return errTextSize
	}
	copy(text[len(texts):], rest)
	return nil
}

// copyTexts reports whether the entries at the indices fill to exactly. A short one is copied with the bytes after it, since a copy
// of a fixed size needs no call.
func copyTexts[T int32 | int64](offsets []T, to []byte, indices, entryOffsets []int64, entries []byte) bool {
	type block [zstdSlack / 2]byte
	target, source := unsafe.Pointer(&to[:len(to)+zstdSlack][0]), unsafe.Pointer(&entries[:len(entries)+zstdSlack][0])
	offsets[0] = 0
	offsets = offsets[1:][:len(indices)]
	at := int64(0)
	for i, index := range indices {
		start := entryOffsets[index]
		length := entryOffsets[index+1] - start
		switch {
		case at+length > int64(len(to)):
			return false
		case length <= zstdSlack:
			t, s := (*[2]block)(unsafe.Add(target, at)), (*[2]block)(unsafe.Add(source, start))
			t[0] = s[0]
			t[1] = s[1]
		default:
			copy(unsafe.Slice((*byte)(unsafe.Add(target, at)), length), unsafe.Slice((*byte)(unsafe.Add(source, start)), length))
		}
		at += length
		offsets[i] = T(at)
	}
	return at == int64(len(to))
}

// dictionaryEntry is a text of the array that is being packed.
type dictionaryEntry struct {
	key   textKey
	start int64
}

// textKey has all of a text of up to keyBytes, and the hash of a longer one.
type textKey struct {
	first, middle, last uint64
	length              int64
}

const keyBytes = 24

// packText returns the second and third buffer, or nil if the texts repeat too little or are malformed.
func (p *packer) packText(a packable, validity, rawOffsets, text []byte) (second, third []byte, err error) {
	size := (a.count + 1) * a.width
	if len(rawOffsets) < size || len(rawOffsets) > size+maxPadding {
		return nil, nil, nil
	}
	offsets := p.widen(readable(rawOffsets[:size]), a.width)
	end := offsets[a.count]
	if offsets[0] != 0 || end <= 0 || end > int64(len(text)) || int64(len(text)) > end+maxPadding {
		return nil, nil, nil
	}
	p.method, p.flags, p.width, p.count, p.scale = packedText, hasDictionary, a.width, a.count, 1
	if validity != nil {
		lengths := p.space(1, a.count)
		for i := range lengths {
			lengths[i] = offsets[i+1] - offsets[i]
		}
		offsets = p.omitEmptyNulls(offsets, lengths, validity)
	}
	indices := p.space(1, len(offsets)-1)
	if !p.indexTexts(indices, offsets, text) {
		return nil, nil, nil
	}
	ends := p.space(2, len(p.texts))
	p.bytes = p.bytes[:0]
	for i, entry := range p.texts {
		p.bytes = append(p.bytes, text[entry.start:][:entry.key.length]...)
		ends[i] = int64(len(p.bytes))
	}
	p.bytes = append(p.bytes, text[end:]...)
	stored, err := compressDictionary(p.bytes)
	if err != nil {
		return nil, nil, err
	}
	out := appendSeries(p.appendHeader(p.out[:0], len(rawOffsets)), ends)
	p.out = append(appendSeries(out, indices), rawOffsets[size:]...)
	return bytes.Clone(p.out), slices.Concat(le.AppendUint64(nil, uint64(len(text))), []byte{dictionaryText}, stored), nil
}

// omitEmptyNulls returns the offsets without those of nulls, if these are all empty. The result may be in slot 0.
func (p *packer) omitEmptyNulls(offsets, lengths []int64, validity []byte) []int64 {
	lengths, areOmitted := p.withoutNulls(lengths, validity, 0)
	if !areOmitted {
		return offsets
	}
	p.flags |= omitsNulls
	lengths = append(lengths, 0)
	var at int64
	for i, length := range lengths {
		lengths[i] = at
		at += length
	}
	return lengths
}

func compressDictionary(text []byte) ([]byte, error) {
	const minBytes = 512 // zstd takes microseconds to save little of less
	if len(text) < minBytes {
		return append(le.AppendUint64(nil, storedRaw), text...), nil
	}
	header := append(le.AppendUint64(make([]byte, 0, len(text)/2), uint64(len(text))), noIntegers)
	if len(text) > planeWindow {
		return appendZstd(header, text)
	}
	encoder, err := planeEncoder()
	if err != nil {
		return nil, err
	}
	return encoder.EncodeAll(text, header), nil
}

// indexTexts sets p.texts to the distinct texts. It reports false if there are too many, or the offsets are out of order.
func (p *packer) indexTexts(indices, offsets []int64, text []byte) bool {
	maxEntries, done := len(indices)*2/3, 0
	p.texts = p.texts[:0]
	p.resizeTextTable(2 * dictionarySample)
	if len(indices) > 2*dictionarySample {
		done = dictionarySample
		if !p.indexMoreTexts(indices[:done], offsets, text, maxEntries) || isTooVaried(len(p.texts), maxEntries) {
			return false
		}
	}
	return len(indices) > 0 && p.indexMoreTexts(indices[done:], offsets[done:], text, maxEntries)
}

func (p *packer) indexMoreTexts(indices, offsets []int64, text []byte, maxEntries int) bool {
	for row := 0; ; row++ {
		row += findShortTexts(indices[row:], offsets[row:], text, p.table, p.texts)
		if row == len(indices) {
			return true
		}
		start, end := offsets[row], offsets[row+1]
		if end < start || end > int64(len(text)) {
			return false
		}
		indices[row] = p.findOrAddText(text, start, end)
		if indices[row] < 0 || len(p.texts) > maxEntries {
			return false
		}
	}
}

// findShortTexts is the usual case of [packer.findOrAddText], in a loop without calls. It returns how many texts it has found.
func findShortTexts(indices, offsets []int64, text []byte, table []uint32, entries []dictionaryEntry) int {
	base, lastStart := unsafe.Pointer(unsafe.SliceData(text)), int64(len(text)-keyBytes)
	offsets = offsets[:len(indices)+1]
	for i := range indices {
		start := offsets[i]
		length := offsets[i+1] - start
		if start < 0 || start > lastStart || uint64(length) > keyBytes {
			return i
		}
		key := shortKey((*[keyBytes]byte)(unsafe.Add(base, start)), length)
		for slot := key.hash(); ; slot++ {
			index := int(table[slot&uint64(len(table)-1)]) - 1
			if index < 0 {
				return i
			}
			if entries[index].key.differences(key) == 0 {
				indices[i] = int64(index)
				break
			}
		}
	}
	return len(indices)
}

// findOrAddText returns the index of a text, or -1 if too many others collide with it.
func (p *packer) findOrAddText(text []byte, start, end int64) int64 {
	value := text[start:end]
	key := textKey{length: end - start}
	if len(value) > keyBytes {
		key.first = xxhash.Sum64(value)
	} else {
		var padded [keyBytes]byte
		copy(padded[:], value)
		key = shortKey(&padded, key.length)
	}
	first := key.hash()
	for probe := range uint64(maxProbes) {
		slot := &p.table[(first+probe)&uint64(len(p.table)-1)]
		if *slot == 0 {
			p.texts = append(p.texts, dictionaryEntry{key: key, start: start})
			*slot = uint32(len(p.texts))
			if len(p.texts) > len(p.table)/slotsPerText {
				p.resizeTextTable(len(p.table))
			}
			return int64(len(p.texts) - 1)
		}
		e := &p.texts[*slot-1]
		if e.key == key && (len(value) <= keyBytes || bytes.Equal(value, text[e.start:][:len(value)])) {
			return int64(*slot - 1)
		}
	}
	return -1
}

// slotsPerText keeps collisions rare, since each is a mispredicted branch.
const slotsPerText = 4

// resizeTextTable gives the table four times so many slots.
func (p *packer) resizeTextTable(size int) {
	table, _ := p.emptyTable(size)
	for i := range p.texts {
		slot := p.texts[i].key.hash()
		for table[slot&uint64(len(table)-1)] != 0 {
			slot++
		}
		table[slot&uint64(len(table)-1)] = uint32(i + 1)
	}
}

// keyMasks has the masks that cut the words of a key to each length.
var keyMasks = func() (masks [32][4]uint64) {
	for length := range keyBytes + 1 {
		for at := range length {
			masks[length][at/8] |= 0xFF << (at % 8 * 8)
		}
	}
	return masks
}()

func shortKey(b *[keyBytes]byte, length int64) textKey {
	masks := &keyMasks[length&31]
	return textKey{le.Uint64(b[:]) & masks[0], le.Uint64(b[8:]) & masks[1], le.Uint64(b[16:]) & masks[2], length}
}

// differences is 0 for equal keys. It has no branch.
func (k textKey) differences(other textKey) uint64 {
	return (k.first ^ other.first) | (k.middle ^ other.middle) | (k.last ^ other.last) | uint64(k.length^other.length)
}

func (k textKey) hash() uint64 {
	high, low := bits.Mul64(k.first^0xA0761D6478BD642F, k.middle^(k.last+uint64(k.length))*goldenHash^0xE7037ED1A0B428DB)
	return (high ^ low) * goldenHash >> 32
}
