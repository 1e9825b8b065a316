package filter

import (
	"encoding/binary"
	"math"
	"math/bits"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
)

// maxBoundBytes is where the bounds of text are cut.
const maxBoundBytes = 32

// Summary collects the [Stats] of a column over several batches. It keeps no reference to them. The zero value is ready to use.
type Summary struct {
	domain               domain
	nulls, values, nans  bool
	bounded              bool
	minInt, maxInt       int64
	minString, maxString string
}

// AddRange takes the rows [from, to) of a column or field into account. It has the same type in each call.
func (s *Summary) AddRange(rows arrow.RecordBatch, path []string, from, to int) {
	a, present := presenceOf(rows, path, from, to)
	if s.domain.dataType == nil {
		s.domain = domainOf(a.DataType())
	}
	n := present.count(to - from)
	s.nulls = s.nulls || n < to-from
	s.values = s.values || n > 0
	if n == 0 || s.domain.class == noClass {
		return
	}
	// Every appended value passes through here, so the usual types are read in place.
	switch a.DataType().ID() {
	case arrow.INT32, arrow.DATE32, arrow.TIME32:
		s.widenInts(intBounds(stored[int32](a)[from:to], present))
	case arrow.INT64, arrow.TIMESTAMP, arrow.TIME64:
		s.widenInts(intBounds(stored[int64](a)[from:to], present))
	case arrow.FLOAT64:
		s.addFloats(stored[float64](a)[from:to], present)
	case arrow.STRING:
		s.addText(a.(*array.String), from, to, present)
	default:
		s.addKeys(array.NewSlice(a, int64(from), int64(to)), present)
	}
}

// AddNull takes a null into account.
func (s *Summary) AddNull() { s.nulls = true }

// Merge takes the rows of another summary of the same column into account.
func (s *Summary) Merge(other Summary) {
	if s.domain.dataType == nil {
		s.domain = other.domain
	}
	s.nulls = s.nulls || other.nulls
	s.values = s.values || other.values
	s.nans = s.nans || other.nans
	switch {
	case !other.bounded:
	case s.domain.hasStringKeys():
		s.widenStrings(other.minString, other.maxString)
	default:
		s.widenInts(other.minInt, other.maxInt)
	}
}

// presence says which rows of a range have a value.
type presence struct {
	bits   []byte // nil if all have one
	offset int    // of the first row's bit
}

func (p presence) has(row int) bool { return p.bits == nil || bitutil.BitIsSet(p.bits, p.offset+row) }

// first returns the first row that has a value. There must be one.
func (p presence) first() (row int) {
	for !p.has(row) {
		row++
	}
	return row
}

func (p presence) count(rows int) int {
	if p.bits == nil {
		return rows
	}
	return bitutil.CountSetBits(p.bits, p.offset, rows)
}

// presenceOf returns a column or field, and in which of the rows [from, to) neither it nor a struct around it is null.
func presenceOf(rows arrow.RecordBatch, path []string, from, to int) (arrow.Array, presence) {
	arrays := column{path: path}.arrays(rows)
	a := arrays[len(arrays)-1]
	ownBitmap := a.DataType().ID() != arrow.NULL && !arrow.IsUnion(a.DataType().ID())
	for _, parent := range arrays[:len(arrays)-1] {
		ownBitmap = ownBitmap && parent.NullN() == 0
	}
	switch {
	case ownBitmap && a.NullN() == 0:
		return a, presence{}
	case ownBitmap:
		return a, presence{bits: a.NullBitmapBytes(), offset: a.Data().Offset() + from}
	}
	_, selected := column{path: path}.present(rows, rowRange(from, to))
	bitmap := make([]byte, (to-from+7)/8)
	for _, row := range selected {
		bitutil.SetBit(bitmap, int(row)-from)
	}
	return a, presence{bits: bitmap}
}

func rowRange(from, to int) []int32 {
	rows := make([]int32, to-from)
	for i := range rows {
		rows[i] = int32(from + i)
	}
	return rows
}

// intBounds must not be inlined, since its caller has too few registers left for the loops.
//
//go:noinline
func intBounds[T int32 | int64](values []T, present presence) (low, high int64) {
	low, high = math.MaxInt64, math.MinInt64
	if present.bits == nil {
		for _, v := range values {
			low, high = min(low, int64(v)), max(high, int64(v))
		}
		return low, high
	}
	for row, v := range values {
		if present.has(row) {
			low, high = min(low, int64(v)), max(high, int64(v))
		}
	}
	return low, high
}

func (s *Summary) addFloats(values []float64, present presence) {
	low, high := math.Inf(1), math.Inf(-1)
	for row, v := range values {
		switch {
		case low <= v && v <= high, !present.has(row):
		case math.IsNaN(v):
			s.nans = true
		default:
			low, high = min(low, v), max(high, v)
		}
	}
	if low <= high {
		s.widenInts(floatKey(low), floatKey(high))
	}
}

// addText needs at least one row that is present.
func (s *Summary) addText(a *array.String, from, to int, present presence) {
	data, offsets := a.ValueBytes(), a.ValueOffsets()
	base := offsets[0]
	offsets = offsets[from : to+1]
	low := a.Value(from + present.first())
	high := low
	lowHead := headOf(data[offsets[present.first()]-base:], len(low))
	highHead := lowHead
	for row := range to - from {
		h := headOf(data[offsets[row]-base:], int(offsets[row+1]-offsets[row]))
		if lowHead.below(h)&h.below(highHead) == 1 || !present.has(row) {
			continue
		}
		switch k := a.Value(from + row); {
		case h.below(lowHead) == 1, h == lowHead && k < low:
			low, lowHead = k, h
		case highHead.below(h) == 1, h == highHead && k > high:
			high, highHead = k, h
		}
	}
	s.widenStrings(low, high)
}

// textHead is the first 16 bytes of a text, padded with zeros. Texts whose heads differ are in the order of those.
type textHead struct{ first, second uint64 }

// headOf returns the head of the first n bytes of data.
func headOf(data []byte, n int) textHead {
	if len(data) < 16 {
		var padded [16]byte
		copy(padded[:], data)
		data = padded[:]
	}
	const ones = ^uint64(0)
	return textHead{
		first:  binary.BigEndian.Uint64(data) &^ (ones >> (8 * uint(n))),
		second: binary.BigEndian.Uint64(data[8:]) &^ (ones >> (8 * uint(max(n-8, 0)))),
	}
}

// below returns 1 if h is less than other, and otherwise 0. It has no branch to mispredict.
func (h textHead) below(other textHead) uint64 {
	_, borrow := bits.Sub64(h.second, other.second, 0)
	_, borrow = bits.Sub64(h.first, other.first, borrow)
	return borrow
}

// addKeys takes an array of any type that has an order.
func (s *Summary) addKeys(a arrow.Array, present presence) {
	if s.domain.hasStringKeys() {
		s.addStrings(s.domain.stringKeys(a), a.Len(), present)
		return
	}
	isFloat := s.domain.isFloat()
	for row, k := range s.domain.intKeys(a) {
		switch {
		case !present.has(row):
		case isFloat && k == nanKey:
			s.nans = true
		default:
			s.widenInts(k, k)
		}
	}
}

// addStrings needs at least one row that is present.
func (s *Summary) addStrings(keyOf func(int) string, rows int, present presence) {
	first := present.first()
	low, high := keyOf(first), keyOf(first)
	for row := first + 1; row < rows; row++ {
		if !present.has(row) {
			continue
		}
		switch k := keyOf(row); {
		case less(k, low):
			low = k
		case less(high, k):
			high = k
		}
	}
	s.widenStrings(low, high)
}

func (s *Summary) widenInts(low, high int64) {
	if s.bounded {
		low, high = min(low, s.minInt), max(high, s.maxInt)
	}
	s.minInt, s.maxInt, s.bounded = low, high, true
}

func (s *Summary) widenStrings(low, high string) {
	if !s.bounded || low < s.minString {
		s.minString = strings.Clone(low[:min(len(low), maxBoundBytes)])
	}
	if !s.bounded || high > s.maxString { // one more byte than a bound has shows that the value was longer
		s.maxString = strings.Clone(high[:min(len(high), maxBoundBytes+1)])
	}
	s.bounded = true
}

// less is a < b without a call where the first bytes differ, as they mostly do.
func less(a, b string) bool {
	if len(a) > 0 && len(b) > 0 && a[0] != b[0] {
		return a[0] < b[0]
	}
	return a < b
}

// Stats returns what holds for all rows so far. Bounds are an int64, a uint64, a float64, a string or a *big.Int.
func (s *Summary) Stats() Stats {
	stats := Stats{Type: s.domain.dataType, NoNulls: !s.nulls, AllNull: !s.values, NoNaNs: !s.nans}
	switch {
	case !s.bounded:
	case !s.domain.hasStringKeys():
		stats.Min, stats.Max = s.domain.valueOfInt(s.minInt), s.domain.valueOfInt(s.maxInt)
	case len(s.maxString) <= maxBoundBytes:
		stats.Min, stats.Max = s.domain.valueOfString(s.minString), s.domain.valueOfString(s.maxString)
	default:
		stats.Min = s.minString
		if end := prefixEnd([]byte(s.maxString[:maxBoundBytes])); end != nil {
			stats.Max = string(end)
		}
	}
	return stats
}
