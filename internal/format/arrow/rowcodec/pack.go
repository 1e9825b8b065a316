package rowcodec

import (
	"encoding/binary"
	"math/bits"
)

// A packed row has the cells of a row, with small integers shortened. Any value of 4, 8 or 16 bytes counts as a little-endian
// signed integer, so packing needs no schema. The form is stored, and may not change. The first byte of a packed cell is
//
//	00nnnnnn   the first byte of the cell itself
//	01000000   followed by the cell
//	010wwnnn   followed by the n low bytes of an integer of 4<<w bytes
//	011xxxxx   the high bits of an integer of 8 bytes from 0 to 8191, followed by its low byte
//	1xxxxxxx   an integer of 8 bytes from -32 to 95, plus 32
const (
	tagLong    = 0x40
	tagTwoByte = 0x60
	tagOneByte = 0x80

	minOneByte, maxOneByte, maxTwoByte = -32, 95, 8191
)

// AppendPacked appends the packed form of a row.
func AppendPacked(packed, row []byte) []byte {
	for len(row) > 0 {
		value, rest := NextCell(row)
		n, isInteger := integerOf(value)
		size := bits.Len64(uint64(n^n>>63))/8 + 1 // with the sign
		switch {
		case !isInteger || size >= min(len(value), 8):
			if row[0] >= tagLong {
				packed = append(packed, tagLong)
			}
			packed = append(packed, row[:len(row)-len(rest)]...)
		case len(value) == 8 && n >= minOneByte && n <= maxOneByte:
			packed = append(packed, tagOneByte|byte(n-minOneByte))
		case len(value) == 8 && n >= 0 && n <= maxTwoByte:
			packed = append(packed, tagTwoByte|byte(n>>8), byte(n))
		default:
			packed = append(packed, tagLong|byte(len(value)/8<<3|size))
			packed = append(packed, value[:size]...)
		}
		row = rest
	}
	return packed
}

func integerOf(value []byte) (n int64, ok bool) {
	switch len(value) {
	case 4:
		return int64(int32(binary.LittleEndian.Uint32(value))), true
	case 8:
		return int64(binary.LittleEndian.Uint64(value)), true
	case 16:
		n = int64(binary.LittleEndian.Uint64(value))
		return n, int64(binary.LittleEndian.Uint64(value[8:])) == n>>63
	}
	return 0, false
}

// AppendUnpacked appends the row that [AppendPacked] was given. It may overwrite the spare capacity of row.
func AppendUnpacked(row, packed []byte) []byte {
	for at := 0; at < len(packed); {
		switch tag := packed[at]; {
		case tag >= tagOneByte:
			row = appendInteger(row, int64(tag-tagOneByte)+minOneByte, 8)
			at++
		case tag >= tagTwoByte:
			row = appendInteger(row, int64(tag-tagTwoByte)<<8|int64(packed[at+1]), 8)
			at += 2
		case tag > tagLong:
			end := at + int(packedSizes[tag])
			row = appendInteger(row, signExtended(packed[at+1:end]), 4<<(tag>>3&3))
			at = end
		case tag == tagLong:
			end := len(packed) - len(skipCells(packed[at+1:], 1))
			row = append(row, packed[at+1:end]...)
			at = end
		default:
			end := at + max(int(tag), 1)
			row = append(row, packed[at:end]...)
			at = end
		}
	}
	return row
}

func signExtended(low []byte) int64 {
	n := int64(int8(low[len(low)-1]))
	for i := len(low) - 2; i >= 0; i-- {
		n = n<<8 | int64(low[i])
	}
	return n
}

// packedSizes has the size of a packed cell by its first byte, except for tagLong.
var packedSizes = func() (sizes [256]byte) {
	for tag := range sizes {
		switch {
		case tag >= tagOneByte:
			sizes[tag] = 1
		case tag >= tagTwoByte:
			sizes[tag] = 2
		case tag >= tagLong:
			sizes[tag] = byte(1 + tag&7)
		default:
			sizes[tag] = byte(max(tag, 1))
		}
	}
	return sizes
}()

// skipPacked returns a packed row without its first n cells.
func skipPacked(packed []byte, n int) []byte {
	for range n {
		if packed[0] == tagLong {
			packed = skipCells(packed[1:], 1)
		} else {
			packed = packed[packedSizes[packed[0]]:]
		}
	}
	return packed
}

// appendPacked appends the first cell of a packed row and returns the others.
func (b *builder) appendPacked(packed []byte) (rest []byte) {
	tag := packed[0]
	size, width := packedSizes[tag], 8
	var n int64
	switch {
	case tag >= tagOneByte:
		n = int64(tag-tagOneByte) + minOneByte
	case tag >= tagTwoByte:
		n = int64(tag-tagTwoByte)<<8 | int64(packed[1])
	case tag > tagLong:
		n, width = signExtended(packed[1:size]), 4<<(tag>>3&3)
	case tag == tagLong:
		return b.appendCell(packed[1:])
	default:
		return b.appendCell(packed)
	}
	if b.width == 8 {
		b.values = binary.LittleEndian.AppendUint64(b.values, uint64(n))
		b.length++
	} else {
		var cell [17]byte
		b.appendCell(appendInteger(cell[:0], n, width))
	}
	return packed[size:]
}

// appendInteger appends the cell of an integer of 4, 8 or 16 bytes.
func appendInteger(row []byte, n int64, width int) []byte {
	end := len(row) + 1 + width
	row = append(row, byte(width+1))
	row = binary.LittleEndian.AppendUint64(row, uint64(n))
	if width == 16 {
		row = binary.LittleEndian.AppendUint64(row, uint64(n>>63))
	}
	return row[:end]
}
