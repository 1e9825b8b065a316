package zstdblock

import (
	"math/bits"
	"slices"
)

// sequence takes some literals, and then a match from offset bytes back.
type sequence struct {
	literals, match int
	offset          int64
}

// alphabet says how one field of a sequence is coded: as a symbol, which has a base value, and extra bits that are added to it.
type alphabet struct {
	extraBits   []int
	base        []int64
	maxAccuracy int
	predefined  fseTable
}

func newAlphabet(least int64, extraBits []int, maxAccuracy, accuracy int, counts ...[]int) *alphabet {
	a := &alphabet{extraBits: extraBits, maxAccuracy: maxAccuracy, predefined: buildFSETable(nil, accuracy, slices.Concat(counts...))}
	for _, n := range extraBits {
		a.base, least = append(a.base, least), least+1<<n
	}
	return a
}

func times(n, value int) []int { return slices.Repeat([]int{value}, n) }

func through(first, last int) (values []int) {
	for v := first; v <= last; v++ {
		values = append(values, v)
	}
	return values
}

// The constants of the format.
var (
	literalLengths = newAlphabet(0, slices.Concat(times(16, 0), times(4, 1), []int{2, 2, 3, 3, 4}, through(6, 16)), 9,
		6, []int{4, 3}, times(11, 2), times(3, 1), times(9, 2), []int{3, 2}, times(5, 1), times(4, -1))
	offsets = newAlphabet(1, through(0, 31), 8,
		5, times(6, 1), times(3, 2), times(15, 1), times(5, -1))
	matchLengths = newAlphabet(3, slices.Concat(times(32, 0), times(4, 1), []int{2, 2, 3, 3, 4, 4, 5}, through(7, 16)), 9,
		6, []int{1, 4, 3}, times(6, 2), times(37, 1), times(7, -1))
)

// field decodes one field of the sequences. Its table is empty until a block of the frame has set it.
type field struct {
	*alphabet
	table fseTable
	state fseState
}

// readTable sets the table as a block's mode says.
func (f *field) readTable(mode int, p []byte) (rest []byte, err error) {
	const predefined, oneSymbol, described = 0, 1, 2
	switch {
	case mode == predefined:
		f.table = append(f.table[:0], f.predefined...)
	case mode == oneSymbol:
		if len(p) == 0 || int(p[0]) >= len(f.base) {
			return nil, corrupt("invalid symbol")
		}
		f.table, p = append(f.table[:0], fseState{symbol: p[0]}), p[1:]
	case mode == described:
		f.table, p, err = readFSETable(f.table, p, len(f.base), f.maxAccuracy)
	case len(f.table) == 0:
		err = corrupt("no FSE table to repeat")
	}
	return p, err
}

// sequenceDecoder decodes the second section of compressed blocks, whose bits are read from the end.
type sequenceDecoder struct {
	literals, offset, match field
	recent                  [3]int64 // offsets, the latest first

	data   []byte
	unread int // bits; negative if more were read than there are
	left   int // sequences
}

func (d *sequenceDecoder) reset() {
	*d = sequenceDecoder{
		literals: field{alphabet: literalLengths}, offset: field{alphabet: offsets}, match: field{alphabet: matchLengths},
		recent: [3]int64{1, 4, 8},
	}
}

// begin reads the section's header.
func (d *sequenceDecoder) begin(p []byte) (err error) {
	header := 1
	switch d.left = bitsAt(p, 0, 8); {
	case d.left == 255:
		d.left, header = 0x7f00+bitsAt(p, 8, 16), 3
	case d.left >= 128:
		d.left, header = (d.left-128)<<8+bitsAt(p, 8, 8), 2
	}
	if d.left == 0 && len(p) == header {
		return nil
	}
	if d.left == 0 || len(p) <= header || p[header]&3 != 0 {
		return corrupt("invalid header of sequences")
	}
	modes, p := int(p[header]), p[header+1:]
	fields := [...]*field{&d.literals, &d.offset, &d.match}
	for i, f := range fields {
		if p, err = f.readTable(modes>>(6-2*i)&3, p); err != nil {
			return err
		}
	}
	if len(p) == 0 || p[len(p)-1] == 0 {
		return corrupt("the sequences have no end mark")
	}
	d.data, d.unread = p, 8*(len(p)-1)+bits.Len8(p[len(p)-1])-1
	for _, f := range fields {
		f.state = f.table[d.read(f.table.accuracy())]
	}
	return nil
}

func (d *sequenceDecoder) read(n int) int {
	if d.unread -= n; d.unread < 0 {
		return 0
	}
	return bitsAt(d.data, d.unread, n)
}

func (d *sequenceDecoder) value(f *field) int64 {
	return f.base[f.state.symbol] + int64(d.read(f.extraBits[f.state.symbol]))
}

func (d *sequenceDecoder) next() (s sequence) {
	code := d.value(&d.offset)
	s.match = int(d.value(&d.match))
	s.literals = int(d.value(&d.literals))
	s.offset = d.resolve(code, s.literals)
	if d.left--; d.left > 0 {
		for _, f := range [...]*field{&d.literals, &d.match, &d.offset} {
			f.state = f.table[int(f.state.base)+d.read(int(f.state.bits))]
		}
	}
	return s
}

// resolve returns the offset for a code. Codes 1 to 3 name the recent offsets. Without literals the latest would only continue
// the last match, so they name the second, the third, and the latest minus one.
func (d *sequenceDecoder) resolve(code int64, literals int) int64 {
	offset, moved := code-3, 2
	if code <= 3 {
		i := int(code) - min(literals, 1)
		if offset = d.recent[0] - 1; i < 3 {
			offset, moved = d.recent[i], i
		}
	}
	copy(d.recent[1:], d.recent[:moved])
	d.recent[0] = offset
	return offset
}
