package arrowbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"unsafe"
)

// The method hexRecords is for texts of one length that differ only in hexadecimal digits, such as UUIDs and hashes. zstd takes ten times
// as long for those, and more space. After the method come:
//
//	ten      u8       the digit for ten: 'a' or 'A'
//	length   u8       of a record
//	count    uvarint  records at the start of the buffer
//	pattern           a record with the byte 0 for each digit
//	digits            of all records, four bits each, least significant first
//	rest              what the buffer has after the records: at least eight bytes, so that those can be copied as whole words
const minHexDigits = 12 // in a record; fewer are often a counter, which zstd stores in less

var errBadHexRecords = errors.New("malformed hexadecimal records")

// hexPiece is up to eight bytes of a record: some digits, and then fixed bytes.
type hexPiece struct {
	at, bits        uint   // in the record, and of the digits
	digits, covered uint64 // masks
	fixed           uint64
}

// hexPieces returns pieces that make up a pattern, and the bits of a record.
func hexPieces(pattern []byte) (pieces []hexPiece, bits int) {
	for at := 0; at < len(pattern); {
		p, n := hexPiece{at: uint(at)}, 0
		for ; n < 8 && at+n < len(pattern) && (pattern[at+n] != 0 || p.fixed == 0); n++ {
			p.covered |= 0xFF << (8 * n)
			p.fixed |= uint64(pattern[at+n]) << (8 * n)
			if pattern[at+n] == 0 {
				p.digits = p.covered
				p.bits += 4
			}
		}
		pieces = append(pieces, p)
		bits += int(p.bits)
		at += n
	}
	return pieces, bits
}

const eachByte = 0x0101010101010101

// hexDigits returns the digits of eight values from 0 to 15, one in each byte. gap is what lies between the digit 9 and that for ten.
func hexDigits(values, gap uint64) uint64 {
	return values + '0'*eachByte + (values+6*eachByte)>>4&eachByte*gap
}

// packHexRecords returns nil unless a buffer consists of such records of a length.
func packHexRecords(raw []byte, length int) []byte {
	if length < minHexDigits || length > math.MaxUint8 || len(raw) < minIntegers*length {
		return nil
	}
	count := (len(raw) - 8) / length
	pattern, ten := guessHexPattern(raw, length, count)
	const attempts = 4 // a digit may change too rarely for the sample
	for attempt := 0; pattern != nil && attempt < attempts; attempt++ {
		pieces, bits := hexPieces(pattern)
		size := (count*bits + 7) / 8
		out := le.AppendUint64(make([]byte, 0, 32+length+size+len(raw)-count*length), uint64(len(raw)))
		out = binary.AppendUvarint(append(out, hexRecords, ten, byte(length)), uint64(count))
		out = append(out, pattern...)
		done := writeHexRecords(out[len(out):][:size+8], raw, pieces, length, uint64(ten-'9'-1))
		if done == count {
			return append(out[:len(out)+size], raw[count*length:]...)
		}
		if widenHexPattern(pattern, raw[done*length:]) == 0 {
			break
		}
	}
	return nil
}

// guessHexPattern returns nil unless, in a sample, most digits differ from those of the record before.
func guessHexPattern(raw []byte, length, count int) (pattern []byte, ten byte) {
	const samples = 16
	pattern, ten = bytes.Clone(raw[:length]), 'a'
	changes := 0
	for i := range samples {
		pair := raw[spacedSample(i, count-1)*length:][:2*length]
		widenHexPattern(pattern, pair)
		for at, b := range pair[length:] {
			if b == pair[at] {
				continue
			}
			changes++
			switch {
			case 'A' <= b && b <= 'F':
				ten = 'A'
			case (b < '0' || b > '9') && (b < 'a' || b > 'f'):
				return nil, 0
			}
		}
	}
	digits := bytes.Count(pattern, []byte{0})
	if digits < minHexDigits || 3*changes < 2*samples*digits {
		return nil, 0
	}
	return pattern, ten
}

// widenHexPattern makes a digit of each fixed byte that a record does not have, and returns how many those were.
func widenHexPattern(pattern, record []byte) (changed int) {
	for at, b := range pattern {
		if b != 0 && b != record[at] {
			pattern[at] = 0
			changed++
		}
	}
	return changed
}

// writeHexRecords returns how many records it has written before one that would not come back.
func writeHexRecords(to, raw []byte, pieces []hexPiece, length int, gap uint64) (done int) {
	w := bitWriter{to: unsafe.Pointer(&to[0])}
	for ; len(raw) >= length+8; raw = raw[length:] {
		record := unsafe.Pointer(&raw[0])
		for i := range pieces {
			p := &pieces[i]
			word := le.Uint64((*[8]byte)(unsafe.Add(record, p.at))[:])
			if p.bits == 0 && word&p.covered == p.fixed {
				continue
			}
			values := (word&(15*eachByte) + word>>6&eachByte*9) & (15 * eachByte) & p.digits
			if hexDigits(values, gap)&p.digits|p.fixed != word&p.covered {
				return done
			}
			values = (values | values>>4) & 0x00FF00FF00FF00FF
			values = (values | values>>8) & 0x0000FFFF0000FFFF
			w = w.put(uint64(uint32(values|values>>16)), p.bits)
		}
		done++
	}
	return done
}

// unpackHexRecords fills raw from what follows the method.
func unpackHexRecords(raw, b []byte) error {
	r := fieldReader{rest: b}
	ten, length, count := r.byte(), r.byte(), r.uvarint()
	pieces, bits := hexPieces(r.bytes(length))
	if r.isBroken || (ten != 'a' && ten != 'A') || length == 0 || count > uint64(len(raw)/length) {
		return errBadHexRecords
	}
	digits := r.rest
	r.bytes((int(count)*bits + 7) / 8)
	records := int(count) * length
	if r.isBroken || len(r.rest) < 8 || len(r.rest) != len(raw)-records {
		return errBadHexRecords
	}
	readHexRecords(raw[:records+8], digits, pieces, length, &hexPairs[ten>>5&1])
	copy(raw[records:], r.rest)
	return nil
}

// hexPairs has the two digits of each byte, in upper case and in lower case.
var hexPairs = func() (pairs [2][256]uint16) {
	for b := range uint64(256) {
		pairs[0][b] = uint16(hexDigits(b&15|b>>4<<8, 'A'-'9'-1))
		pairs[1][b] = uint16(hexDigits(b&15|b>>4<<8, 'a'-'9'-1))
	}
	return pairs
}()

// readHexRecords fills all but the last eight bytes of raw. Eight bytes follow the digits too.
func readHexRecords(raw, digits []byte, pieces []hexPiece, length int, pairs *[256]uint16) {
	from, bit := unsafe.Pointer(&digits[0]), uint(0)
	for ; len(raw) >= length+8; raw = raw[length:] {
		record := unsafe.Pointer(&raw[0])
		for i := range pieces {
			p := &pieces[i]
			word := p.fixed
			if p.bits > 0 {
				v := wordAt(from, bit)
				low := uint64(pairs[byte(v)]) | uint64(pairs[byte(v>>8)])<<16
				high := uint64(pairs[byte(v>>16)]) | uint64(pairs[byte(v>>24)])<<16
				word |= (low | high<<32) & p.digits
				bit += p.bits
			}
			le.PutUint64((*[8]byte)(unsafe.Add(record, p.at))[:], word)
		}
	}
}

// firstTextLength returns the first offset that is not 0, which is the length of the first text that is not empty.
func firstTextLength(offsets []byte, width int) int {
	for offset := range slices.Chunk(offsets[:len(offsets)/width*width], width) {
		if length := le.Uint32(offset); length != 0 {
			return int(length)
		}
	}
	return 0
}
