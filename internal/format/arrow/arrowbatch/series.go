package arrowbatch

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
	"unsafe"
)

// A series is a sequence of 64-bit integers. It is stored as its count (uvarint), runs, and [seriesPadding] bytes. A run is:
//
//	width   u8       bits of a code: up to 56, or 64. 128 is added if the codes are steps
//	groups  u8       the run has 32 times one more values than this, or the rest of the series
//	low     varint   the least value, minus that of the previous run
//	span    uvarint  the greatest value minus the least
//	start   varint   only with steps: the value before the first, minus low
//	step    varint   only with steps: what the code 0 stands for
//	codes            least significant bit first, up to a whole byte
//
// A value is low plus its code, or the previous value plus step plus its code. One that lies outside the run's bounds is read as the
// greatest. So any codes are valid, and the bounds hold whatever the writer did.
const (
	groupValues  = 32
	maxRunValues = 32 * groupValues // keeps the bounds useful for the statistics of a log
	hasSteps     = 128
	// maxShiftedBits is the width of the widest code that one load reaches at any bit of its first byte.
	maxShiftedBits = 56
	// seriesPadding lets the last code be loaded as a whole word.
	seriesPadding = 7
)

var errBadSeries = errors.New("malformed packed integers")

type run struct {
	count, width int
	hasSteps     bool
	low, high    int64
	start, step  int64
	codes        []byte // followed by at least seriesPadding bytes
}

// series is a parsed one. Without values, low and high are 0.
type series struct {
	count     int
	runs      []run
	low, high int64
}

// fieldReader reads the fields of a header. After an error it returns zeros.
type fieldReader struct {
	rest     []byte
	isBroken bool
}

func (r *fieldReader) bytes(n int) []byte {
	if n > len(r.rest) {
		r.isBroken = true
		return nil
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *fieldReader) byte() int {
	if b := r.bytes(1); b != nil {
		return int(b[0])
	}
	return 0
}

func (r *fieldReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.isBroken = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *fieldReader) varint() int64 {
	v := r.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// parse replaces s with a series of at most so many values, and reuses its list of runs. It reads no codes.
func (s *series) parse(r *fieldReader, maxCount int) error {
	count := r.uvarint()
	if count > uint64(maxCount) {
		return errBadSeries
	}
	*s = series{count: int(count), runs: s.runs[:0]}
	var low int64
	for left := s.count; left > 0; {
		width := r.byte()
		values := (r.byte() + 1) * groupValues
		low += r.varint()
		next := run{count: min(values, left), width: width &^ hasSteps, hasSteps: width&hasSteps != 0, low: low}
		next.high = low + int64(r.uvarint())
		if next.hasSteps {
			next.start = low + r.varint()
			next.step = r.varint()
		}
		next.codes = r.bytes((next.count*next.width + 7) / 8)
		if r.isBroken || values > maxRunValues || next.high < low || (next.width > maxShiftedBits && next.width != 64) {
			return errBadSeries
		}
		if len(s.runs) == 0 {
			s.low, s.high = next.low, next.high
		}
		s.low, s.high = min(s.low, next.low), max(s.high, next.high)
		s.runs = append(s.runs, next)
		left -= next.count
	}
	r.bytes(seriesPadding)
	if r.isBroken {
		return errBadSeries
	}
	return nil
}

// unpack fills the first s.count values, and returns those.
func (s *series) unpack(values []int64) []int64 {
	rest := values
	for i := range s.runs {
		r := &s.runs[i]
		r.unpack(rest[:r.count])
		rest = rest[r.count:]
	}
	return values[:s.count]
}

func (r *run) unpack(values []int64) {
	span := uint64(r.high - r.low)
	if !r.hasSteps {
		unpackCodes(values, r.codes, uint(r.width), r.low, span)
		return
	}
	if r.width == 0 {
		addEqualSteps(values, r.start-r.low, r.step, r.low, span)
		return
	}
	unpackCodes(values, r.codes, uint(r.width), r.step, math.MaxUint64)
	addSteps(values, r.start-r.low, r.low, span)
}

//go:noinline
func addSteps(values []int64, sum, low int64, span uint64) {
	for i, step := range values {
		sum += step
		values[i] = low + int64(min(uint64(sum), span))
	}
}

//go:noinline
func addEqualSteps(values []int64, sum, step, low int64, span uint64) {
	for i := range values {
		sum += step
		values[i] = low + int64(min(uint64(sum), span))
	}
}

// wordAt loads the bits from one on. The caller has checked that eight bytes are there.
func wordAt(codes unsafe.Pointer, bit uint) uint64 {
	return le.Uint64((*[8]byte)(unsafe.Add(codes, bit>>3))[:]) >> (bit & 7)
}

// unpackCodes sets each value to base plus its code, or plus limit if that is less.
func unpackCodes(values []int64, codes []byte, width uint, base int64, limit uint64) {
	if width == 0 {
		for i := range values {
			values[i] = base
		}
		return
	}
	from := unsafe.Pointer(&codes[:(uint(len(values))*width+7)/8+seriesPadding][0])
	mask := uint64(1)<<width - 1
	done := 0
	if 4*width <= maxShiftedBits {
		done = len(values) &^ 3
		unpackByFours(values[:done], from, width, base, limit)
	}
	bit := uint(done) * width
	rest := values[done:]
	for i := range rest {
		rest[i] = base + int64(min(wordAt(from, bit)&mask, limit))
		bit += width
	}
}

//go:noinline
func unpackByFours(values []int64, codes unsafe.Pointer, width uint, base int64, limit uint64) {
	width &= 63
	mask := uint64(1)<<width - 1
	for bit := uint(0); len(values) >= 4; values = values[4:] {
		word := wordAt(codes, bit)
		bit += 4 * width
		values[0] = base + int64(min(word&mask, limit))
		word >>= width
		values[1] = base + int64(min(word&mask, limit))
		word >>= width
		values[2] = base + int64(min(word&mask, limit))
		word >>= width
		values[3] = base + int64(min(word&mask, limit))
	}
}

// extent has the bounds of consecutive values, and of the steps between them.
type extent struct {
	count             int
	low, high         int64
	lowStep, highStep int64
}

// About what the header of a run takes, and how much more with steps.
const runHeaderBits, stepHeaderBits = 40, 16

func widthOf(low, high int64) int {
	if width := bits.Len64(uint64(high - low)); width <= maxShiftedBits {
		return width
	}
	return 64
}

// bits returns the size of a run of the values, and whether it has steps.
func (e *extent) bits() (size int, hasSteps bool) {
	plain := e.count * widthOf(e.low, e.high)
	stepped := e.count*widthOf(e.lowStep, e.highStep) + stepHeaderBits
	return min(plain, stepped) + runHeaderBits, stepped < plain
}

//go:noinline
func boundsOf(values []int64) (low, high int64) {
	low, high = values[0], values[0]
	for ; len(values) >= 4; values = values[4:] {
		a, b, c, d := values[0], values[1], values[2], values[3]
		low = min(low, min(min(a, b), min(c, d)))
		high = max(high, max(max(a, b), max(c, d)))
	}
	for _, v := range values {
		low, high = min(low, v), max(high, v)
	}
	return low, high
}

//go:noinline
func stepBoundsOf(values []int64) (low, high int64) {
	low, high = math.MaxInt64, math.MinInt64
	for ; len(values) > 4; values = values[4:] {
		a, b, c, d := values[1]-values[0], values[2]-values[1], values[3]-values[2], values[4]-values[3]
		low, high = min(low, a, b, c, d), max(high, a, b, c, d)
	}
	for i := 1; i < len(values); i++ {
		step := values[i] - values[i-1]
		low, high = min(low, step), max(high, step)
	}
	return low, high
}

func extentOf(values []int64, withSteps bool) extent {
	e := extent{count: len(values), lowStep: math.MinInt64, highStep: math.MaxInt64}
	if withSteps && len(values) > 1 {
		e.lowStep, e.highStep = stepBoundsOf(values)
	}
	first, last := values[0], values[len(values)-1]
	const smallStep = 1 << maxShiftedBits // a group of those cannot wrap around twice
	if e.lowStep >= 0 && e.highStep < smallStep && first <= last {
		e.low, e.high = first, last
	} else {
		e.low, e.high = boundsOf(values)
	}
	return e
}

// stepsMayPay reports whether some groups in a sample are smaller as steps.
func stepsMayPay(values []int64) bool {
	const samples = 8
	groups := len(values) / groupValues
	if groups < samples {
		return true
	}
	for i := range samples {
		e := extentOf(values[i*groups/samples*groupValues:][:groupValues], true)
		if _, hasSteps := e.bits(); hasSteps {
			return true
		}
	}
	return false
}

// appendSeries adds each group of values to the run before it, until that has wasted about as much as the header of a new run takes.
func appendSeries(out []byte, values []int64) []byte {
	const toleratedBits = 32
	out = binary.AppendUvarint(out, uint64(len(values)))
	withSteps := stepsMayPay(values)
	var open extent
	var openBits, wastedBits int
	var previousLow int64
	for at := 0; at < len(values); at += groupValues {
		group := extentOf(values[at:min(at+groupValues, len(values))], withSteps)
		groupBits, _ := group.bits()
		if at > 0 {
			step := values[at] - values[at-1]
			joined := extent{
				count: open.count + group.count, low: min(open.low, group.low), high: max(open.high, group.high),
				lowStep: min(open.lowStep, group.lowStep, step), highStep: max(open.highStep, group.highStep, step),
			}
			joinedBits, _ := joined.bits()
			wastedBits = max(wastedBits+joinedBits-openBits-groupBits+toleratedBits, 0)
			if wastedBits <= toleratedBits && joined.count <= maxRunValues {
				open, openBits = joined, joinedBits
				continue
			}
			out = appendRun(out, values[at-open.count:at], &open, previousLow)
			previousLow = open.low
		}
		open, openBits, wastedBits = group, groupBits, 0
	}
	if len(values) > 0 {
		out = appendRun(out, values[len(values)-open.count:], &open, previousLow)
	}
	return append(out, zeros[:seriesPadding]...)
}

func appendRun(out []byte, values []int64, e *extent, previousLow int64) []byte {
	_, isStepped := e.bits()
	width, flag := widthOf(e.low, e.high), 0
	if isStepped {
		width, flag = widthOf(e.lowStep, e.highStep), hasSteps
	}
	out = append(out, byte(width|flag), byte((len(values)-1)/groupValues))
	out = binary.AppendVarint(out, e.low-previousLow)
	out = binary.AppendUvarint(out, uint64(e.high-e.low))
	if !isStepped {
		return appendCodes(out, values, e.low, uint(width))
	}
	out = binary.AppendVarint(out, values[0]-e.lowStep-e.low)
	out = binary.AppendVarint(out, e.lowStep)
	if width == 0 {
		return out
	}
	return appendSteps(out, values, e.lowStep, uint(width))
}

func appendSteps(out []byte, values []int64, lowStep int64, width uint) []byte {
	var steps [2 * groupValues]int64 // whose codes are whole bytes
	previous := values[0] - lowStep
	for some := range slices.Chunk(values, len(steps)) {
		for i, v := range some {
			steps[i] = v - previous
			previous = v
		}
		out = appendCodes(out, steps[:len(some)], lowStep, width)
	}
	return out
}

// appendCodes appends each value minus base, which fits the width.
func appendCodes(out []byte, values []int64, base int64, width uint) []byte {
	if width == 0 {
		return out
	}
	if width == 64 {
		for _, v := range values {
			out = le.AppendUint64(out, uint64(v-base))
		}
		return out
	}
	size := (len(values)*int(width) + 7) / 8
	out = slices.Grow(out, size+8)
	w := bitWriter{to: unsafe.Pointer(&out[len(out) : len(out)+size+8][0])}
	width &= 63
	// Each put waits for the one before, so it gets as many codes as fit.
	switch factor := uint64(1) << width; {
	case 4*width <= maxShiftedBits:
		bases := uint64(base) * (1 + factor) * (1 + factor*factor)
		for ; len(values) >= 4; values = values[4:] {
			word := ((uint64(values[3])*factor+uint64(values[2]))*factor+uint64(values[1]))*factor + uint64(values[0])
			w = w.put(word-bases, 4*width)
		}
	case 2*width <= maxShiftedBits:
		bases := uint64(base) * (1 + factor)
		for ; len(values) >= 2; values = values[2:] {
			w = w.put(uint64(values[1])*factor+uint64(values[0])-bases, 2*width)
		}
	}
	for _, v := range values {
		w = w.put(uint64(v-base), width)
	}
	return out[:len(out)+size]
}

// bitWriter stores whole words, so it needs eight bytes beyond its bits.
type bitWriter struct {
	to    unsafe.Pointer
	held  uint64
	count uint // of held bits, below 8
}

func (w bitWriter) put(code uint64, width uint) bitWriter {
	held := w.held | code<<(w.count&7)
	count := w.count + width
	le.PutUint64((*[8]byte)(w.to)[:], held)
	return bitWriter{to: unsafe.Add(w.to, count>>3), held: held >> (count & 56), count: count & 7}
}
