package zstdblock

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// bitsAt returns n bits, at most 31, from a bit position of a little-endian number. Bits past its end are 0.
func bitsAt(p []byte, position, n int) int {
	p = p[min(position/8, len(p)):]
	if len(p) < 8 {
		var padded [8]byte
		copy(padded[:], p)
		p = padded[:]
	}
	return int(binary.LittleEndian.Uint64(p) >> (position % 8) & (1<<n - 1))
}

// fseTable is a finite state entropy decoding table. Its length is a power of two.
type fseTable []fseState

// fseState stands for a symbol. The next state is base plus a number of the given bits.
type fseState struct {
	symbol, bits uint8
	base         uint16
}

func (t fseTable) accuracy() int { return bits.Len(uint(len(t))) - 1 }

// readFSETable parses a table's description into dst's memory.
func readFSETable(dst fseTable, p []byte, symbols, maxAccuracy int) (_ fseTable, rest []byte, _ error) {
	accuracy, position := 5+bitsAt(p, 0, 4), 4
	if accuracy > maxAccuracy {
		return nil, nil, corrupt("an FSE table is too large")
	}
	counts := make([]int, 0, 64)
	for left := 1 << accuracy; left > 0 && len(counts) <= symbols; {
		// A value is at most left+1. The smallest ones save a bit, as many as the width has codes to spare.
		width := bits.Len(uint(left + 1))
		spare := 1<<width - 1 - (left + 1)
		value := bitsAt(p, position, width-1)
		if position += width - 1; value >= spare {
			value += bitsAt(p, position, 1) * (1<<(width-1) - spare)
			position++
		}
		counts = append(counts, value-1)
		left -= max(value-1, 1-value)
		for zeros := 3; value == 1 && zeros == 3 && len(counts) <= symbols; position += 2 {
			zeros = bitsAt(p, position, 2)
			counts = append(counts, make([]int, zeros)...)
		}
	}
	if len(counts) > symbols || position > 8*len(p) {
		return nil, nil, corrupt("invalid FSE table")
	}
	return buildFSETable(dst, accuracy, counts), p[(position+7)/8:], nil
}

// buildFSETable gives each symbol its count of states, and one for a count of -1. The states add up to 1<<accuracy. It
// overwrites counts.
func buildFSETable(dst fseTable, accuracy int, counts []int) fseTable {
	size := 1 << accuracy
	t, common := slices.Grow(dst[:0], size)[:size], size
	for symbol, count := range counts {
		if count < 0 {
			common--
			t[common].symbol = uint8(symbol)
		}
	}
	at, step := 0, size/2+size/8+3
	for symbol, count := range counts {
		for ; count > 0; at = (at + step) % size {
			if at < common {
				t[at].symbol = uint8(symbol)
				count--
			}
		}
	}
	for i := range t {
		state := &t[i]
		n := max(counts[state.symbol], 1)
		counts[state.symbol] = n + 1
		state.bits = uint8(accuracy + 1 - bits.Len(uint(n)))
		state.base = uint16(n<<state.bits - size)
	}
	return t
}
