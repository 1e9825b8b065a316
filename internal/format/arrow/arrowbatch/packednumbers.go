package arrowbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// maxDigits is the most decimal digits of a packed float. Its power of ten is exact.
const maxDigits = 15

// checkNumbers refuses numbers that do not take so many bytes, or do not fit their width.
func (a *packedArray) checkNumbers(size int) error {
	if bits.OnesCount(uint(a.width)) != 1 || a.width > arrow.Decimal128SizeBytes || size != a.count*a.width {
		return errBadPacking
	}
	if a.flags&isFloat != 0 {
		if a.scale > maxDigits || (a.width != 4 && a.width != 8) {
			return errBadPacking
		}
		return nil
	}
	numbers := &a.values
	if a.flags&hasDictionary != 0 {
		numbers = &a.entries
	}
	greatest := int64(math.MaxInt64) >> (64 - 8*min(a.width, 8))
	if factor := int64(a.scale); factor < 1 || numbers.high > greatest/factor || numbers.low < (-greatest-1)/factor {
		return errors.New("packed integers that overflow their type")
	}
	return nil
}

// unpackNumbers fills the start of an aligned buffer.
func (p *packer) unpackNumbers(to []byte) {
	var rows []int64
	if p.width == 8 {
		rows = arrow.GetData[int64](to)[:p.count]
	} else {
		rows = p.space(0, p.count)
	}
	values := p.values.unpack(rows)
	if p.flags&hasDictionary != 0 {
		entries := p.entries.unpack(p.space(1, p.entries.count))
		p.scaleUp(entries)
		for i, index := range values {
			values[i] = entries[index]
		}
	} else {
		p.scaleUp(values)
	}
	p.spread(rows, 0)
	if p.width != 8 {
		narrow(to, rows, p.width)
	}
}

// scaleUp turns stored integers into the bits of their numbers.
func (a *packedArray) scaleUp(values []int64) {
	switch power := math.Pow10(int(min(a.scale, maxDigits))); {
	case a.flags&isFloat != 0 && a.width == 4:
		for i, v := range values {
			values[i] = float32Bits(v, power)
		}
	case a.flags&isFloat != 0:
		for i, v := range values {
			values[i] = float64Bits(v, power)
		}
	case a.scale != 1:
		factor := int64(a.scale)
		for i := range values {
			values[i] *= factor
		}
	}
}

func float32Bits(v int64, power float64) int64 {
	return int64(int32(math.Float32bits(float32(float64(v) / power))))
}

func float64Bits(v int64, power float64) int64 { return int64(math.Float64bits(float64(v) / power)) }

// narrow stores signed integers with a width.
func narrow(to []byte, values []int64, width int) {
	switch width {
	case 1:
		convertIntegers(arrow.GetData[int8](to), values)
	case 2:
		convertIntegers(arrow.GetData[int16](to), values)
	case 4:
		convertIntegers(arrow.GetData[int32](to), values)
	case 8:
		copy(arrow.GetData[int64](to), values)
	default:
		halves := arrow.GetData[int64](to)
		for i, v := range values {
			halves[2*i], halves[2*i+1] = v, v>>63
		}
	}
}

type signed interface{ int8 | int16 | int32 | int64 }

//go:noinline
func convertIntegers[To, From signed](to []To, from []From) {
	to = to[:len(from)]
	for i, v := range from {
		to[i] = To(v)
	}
}

// widen returns the signed integers of a buffer, or nil if one needs more than 64 bits. They may alias the buffer or slot 0.
func (p *packer) widen(raw []byte, width int) []int64 {
	if width == 8 {
		return arrow.GetData[int64](raw)
	}
	values := p.space(0, len(raw)/width)
	switch width {
	case 1:
		convertIntegers(values, arrow.GetData[int8](raw))
	case 2:
		convertIntegers(values, arrow.GetData[int16](raw))
	case 4:
		convertIntegers(values, arrow.GetData[int32](raw))
	default:
		halves := arrow.GetData[int64](raw)
		for i := range values {
			values[i] = halves[2*i]
			if halves[2*i+1] != values[i]>>63 {
				return nil
			}
		}
	}
	return values
}

// withoutNulls returns the values of the rows that are not null, in slot 0, which rows may alias. If a null has another value than
// the filler, it returns false and changes nothing.
func (p *packer) withoutNulls(rows []int64, validity []byte, filler int64) ([]int64, bool) {
	for start := 0; start < len(rows); start += 64 {
		end := min(start+64, len(rows))
		for nulls := ^bitmapWord(validity, start, end) & (1<<(end-start) - 1); nulls != 0; nulls &= nulls - 1 {
			if rows[start+bits.TrailingZeros64(nulls)] != filler {
				return rows, false
			}
		}
	}
	values, n := p.space(0, len(rows)), 0
	for start := 0; start < len(rows); start += 64 {
		end := min(start+64, len(rows))
		present := bitmapWord(validity, start, end)
		if present == math.MaxUint64 {
			n += copy(values[n:], rows[start:end])
			continue
		}
		for ; present != 0; present &= present - 1 {
			values[n] = rows[start+bits.TrailingZeros64(present)]
			n++
		}
	}
	return values[:n], true
}

func (a *packedArray) appendHeader(out []byte, size int) []byte {
	out = le.AppendUint64(out, uint64(size))
	out = append(out, byte(a.method), byte(a.flags), byte(a.width))
	out = binary.AppendUvarint(out, uint64(a.count))
	return binary.AppendUvarint(out, a.scale)
}

// packNumbers returns nil for a buffer that another method suits better. validity is nil without nulls.
func (p *packer) packNumbers(a packable, validity, raw []byte) ([]byte, error) {
	size := a.count * a.width
	if len(raw) < size || len(raw) > size+maxPadding {
		return nil, nil
	}
	values := p.widen(readable(raw[:size]), a.width)
	p.method, p.flags, p.width, p.count, p.scale = packedNumbers, 0, a.width, a.count, 1
	if values != nil && validity != nil {
		var areOmitted bool
		values, areOmitted = p.withoutNulls(values, validity, 0)
		if areOmitted {
			p.flags |= omitsNulls
		}
	}
	if len(values) == 0 {
		return nil, nil
	}
	isOrdered := true
	if a.kind == floatValues {
		values, isOrdered = p.asDecimals(values)
	} else {
		values = p.withoutFactor(values)
	}
	out := p.appendHeader(p.out[:0], len(raw))
	start, plainBytes := len(out), len(values)*a.width
	if isOrdered {
		out = appendSeries(out, values)
		plainBytes = len(out) - start
	}
	if entries, indices := p.numberDictionary(values, plainBytes); entries != nil {
		p.flags |= hasDictionary
		out = appendSeries(p.appendHeader(out[:0], len(raw)), entries)
		out = appendSeries(out, indices)
	} else if !isOrdered {
		return nil, nil
	}
	p.out = append(out, raw[size:]...)
	if len(p.out) >= 8+len(raw) {
		return nil, nil
	}
	if len(p.out) > len(values)/4 && rarelyChange(values) { // each change widens a whole run
		planes, err := Planes.compress(raw, integers{width: min(a.width, 8), count: size / min(a.width, 8)})
		if err != nil || len(planes) < len(p.out) {
			return planes, err
		}
	}
	return bytes.Clone(p.out), nil
}

// spacedSample returns the position of one of a few samples among n values.
func spacedSample(i, n int) int {
	const prime = 1_000_003
	return int(int64(i) * prime % int64(n))
}

// rarelyChange reports whether, in a sample, three of four values equal the one before.
func rarelyChange(values []int64) bool {
	const samples = 64
	changes := 0
	for i := 0; i < samples && changes <= samples/4; i++ {
		if at := spacedSample(i, len(values)); at > 0 && values[at] != values[at-1] {
			changes++
		}
	}
	return changes <= samples/4
}

// withoutFactor divides integers by their greatest common divisor, as that of times in whole seconds. The quotients are in slot 1.
func (p *packer) withoutFactor(values []int64) []int64 {
	const samples = 16
	var factor uint64
	for i := 0; i < samples && factor != 1; i++ {
		factor = greatestDivisor(factor, values[spacedSample(i, len(values))])
	}
	isConstant := factor == greatestDivisor(0, values[0]) && values[0] == values[len(values)-1]
	for factor > 1 && factor <= math.MaxInt64 && !isConstant {
		quotients := p.space(1, len(values))
		done := divideExactly(quotients, values, factor)
		if done == len(values) {
			p.scale = factor
			return quotients
		}
		smaller := greatestDivisor(factor, values[done])
		if smaller == factor { // the least integer, whose quotient divideExactly takes for an overflow
			break
		}
		factor = smaller
	}
	return values
}

func greatestDivisor(a uint64, v int64) uint64 {
	b := uint64(max(v, -v))
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// divideExactly returns how many values it has divided before one that is no multiple. It multiplies by the inverse of the factor's
// odd part, which gives a small number only for a multiple.
func divideExactly(quotients, values []int64, factor uint64) int {
	shift := uint(bits.TrailingZeros64(factor)) & 63
	odd := factor >> shift
	inverse := odd
	for range 5 { // each step of Newton's method doubles the correct bits
		inverse *= 2 - odd*inverse
	}
	limit, lowBits := math.MaxInt64/factor, int64(1)<<shift-1
	quotients = quotients[:len(values)]
	for i, v := range values {
		q := v >> shift * int64(inverse)
		if uint64(q)+limit > 2*limit || v&lowBits != 0 {
			return i
		}
		quotients[i] = q
	}
	return len(values)
}

// asDecimals takes the bits of floats. If each is an integer over one power of ten, it returns those integers, in slot 1.
func (p *packer) asDecimals(values []int64) (_ []int64, areDecimal bool) {
	integers := p.space(1, len(values))
	failed := 0
	for digits := range maxDigits + 1 {
		power := math.Pow10(digits)
		if toDecimals(integers, values[failed:failed+1], p.width, power) == 0 {
			continue
		}
		failed = toDecimals(integers, values, p.width, power)
		if failed == len(values) {
			p.flags |= isFloat
			p.scale = uint64(digits)
			return integers, true
		}
	}
	return values, false
}

// toDecimals returns how many floats it has converted before one that would not come back.
func toDecimals(integers, values []int64, width int, power float64) int {
	// Adding this leaves the nearest integer in the low bits. A number that is too large for that does not come back.
	const rounder, rounderBits = 0x1.8p52, 0x4338 << 48
	integers = integers[:len(values)]
	if width == 4 {
		for i, v := range values {
			integers[i] = int64(math.Float64bits(float64(math.Float32frombits(uint32(v)))*power+rounder)) - rounderBits
			if float32Bits(integers[i], power) != v {
				return i
			}
		}
		return len(values)
	}
	for i, v := range values {
		integer := int64(math.Float64bits(math.Float64frombits(uint64(v))*power+rounder)) - rounderBits
		if float64Bits(integer, power) != v {
			return i
		}
		integers[i] = integer
	}
	return len(values)
}

const (
	// dictionarySample is the number of values after which the repetitions among them must promise that a dictionary pays.
	dictionarySample = 512
	// maxProbes ends the search for a dictionary whose values were chosen to collide.
	maxProbes  = 128
	goldenHash = 0x9E3779B97F4A7C15
)

// emptyTable returns a hash table for so many entries, and the shift that leaves a slot of a hash. A slot has an index plus one.
func (p *packer) emptyTable(entries int) (table []uint32, shift uint) {
	slotBits := bits.Len(uint(entries)) + 1
	p.table = slices.Grow(p.table[:0], 1<<slotBits)[:1<<slotBits]
	clear(p.table)
	return p.table, uint(64 - slotBits)
}

// isTooVaried reports whether the first values have too few repetitions for a dictionary of at most maxEntries. It expects half of
// what values that are drawn evenly from so many would have.
func isTooVaried(entries, maxEntries int) bool {
	distinct := float64(maxEntries) * -math.Expm1(-dictionarySample/float64(maxEntries))
	return float64(entries) > (dictionarySample+distinct)/2
}

// numberDictionary returns nil unless a dictionary and its indices are clearly smaller than plainBytes. Both are in slot 2.
func (p *packer) numberDictionary(values []int64, plainBytes int) (entries, indices []int64) {
	n := len(values)
	plainBits := 8 * plainBytes / n
	const minPlainBits = 9 // narrower values have little to gain
	if plainBits < minPlainBits {
		return nil, nil
	}
	maxEntries := 0
	for width := 1; width < plainBits-1 && 1<<width <= 2*n; width++ {
		affordable := n * (plainBits - 1 - width) / (plainBits + 1)
		maxEntries = max(maxEntries, min(1<<width, affordable))
	}
	if maxEntries == 0 {
		return nil, nil
	}
	space := p.space(2, n+maxEntries)
	indices, entries = space[:n], space[n:n:n+maxEntries]
	if n > 2*dictionarySample {
		sampled := p.indexNumbers(values[:dictionarySample], indices, entries)
		if sampled == nil || isTooVaried(len(sampled), maxEntries) {
			return nil, nil
		}
	}
	return p.indexNumbers(values, indices, entries), indices
}

// indexNumbers appends the distinct values to entries, or returns nil if they exceed its capacity.
func (p *packer) indexNumbers(values, indices, entries []int64) []int64 {
	table, shift := p.emptyTable(min(cap(entries), 2*len(values)))
	indices = indices[:len(values)]
	for i, v := range values {
		slot := uint64(v) * goldenHash >> (shift & 63)
		for probes := 0; table[slot] != 0 && entries[table[slot]-1] != v; probes++ {
			if probes == maxProbes {
				return nil
			}
			slot = (slot + 1) & uint64(len(table)-1)
		}
		if table[slot] == 0 {
			if len(entries) == cap(entries) {
				return nil
			}
			entries = append(entries, v)
			table[slot] = uint32(len(entries))
		}
		indices[i] = int64(table[slot] - 1)
	}
	return entries
}
