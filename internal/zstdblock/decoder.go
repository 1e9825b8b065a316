// Package zstdblock decodes the blocks of a zstd frame (RFC 8878) in about 9 MiB of memory, whatever the frame's window. The older
// part of the window is in a temporary file. Frame headers and checksums are left to the caller.
//
// It exists because zstd libraries keep the whole window in memory: 128 MiB for a payload of a few KiB.
package zstdblock

import (
	"errors"
	"fmt"
	"slices"

	"github.com/klauspost/compress/huff0"
)

// MaxSize is the most bytes that a block takes or yields.
const MaxSize = 128 << 10

// ErrCorrupt is wrapped by every error but that of reading the temporary file.
var ErrCorrupt = errors.New("corrupt zstd block")

func corrupt(cause string) error { return fmt.Errorf("%w: %s", ErrCorrupt, cause) }

// Decoder decodes the blocks of one frame after another. Call [Decoder.Reset] before each frame. After an error only Reset
// and Close may be called. It is for one goroutine.
type Decoder struct {
	window    window
	sequences sequenceDecoder
	huffman   *huff0.Scratch // the frame's last table, or nil
	literals  []byte
	out       []byte
}

// Reset starts a frame whose matches refer back at most windowBytes, which is also about the most that the file takes.
func (d *Decoder) Reset(windowBytes int64) {
	d.window.reset(windowBytes)
	d.sequences.reset()
	d.huffman = nil
	d.literals, d.out = slices.Grow(d.literals[:0], MaxSize), slices.Grow(d.out[:0], MaxSize)
}

// Close deletes the temporary file.
func (d *Decoder) Close() { d.window.file.close() }

// Decode decodes the block, with its header, at the start of p. The content is valid until the next call.
func (d *Decoder) Decode(p []byte) (content, rest []byte, err error) {
	if len(p) < 3 {
		return nil, nil, corrupt("truncated header")
	}
	kind, size := bitsAt(p, 1, 2), bitsAt(p, 3, 21)
	taken := size
	if kind == typeRLE {
		taken = 1
	}
	if p = p[3:]; size > MaxSize || taken > len(p) {
		return nil, nil, corrupt("invalid size")
	}
	switch kind {
	case typeRaw:
		content = p[:size]
	case typeRLE:
		content = fill(d.out[:size], p[0])
	case typeCompressed:
		content, err = d.decompress(p[:size])
	default:
		err = corrupt("reserved type")
	}
	if err != nil {
		return nil, nil, err
	}
	d.window.write(content)
	return content, p[taken:], nil
}

// The types of blocks and of their literals. The fourth type of literals is compressed with the last Huffman table.
const (
	typeRaw = iota
	typeRLE
	typeCompressed
)

func (d *Decoder) decompress(p []byte) ([]byte, error) {
	literals, p, err := d.readLiterals(p)
	if err != nil {
		return nil, err
	}
	if err := d.sequences.begin(p); err != nil {
		return nil, err
	}
	out, matchRoom := d.out[:0], MaxSize-len(literals)
	for d.sequences.left > 0 {
		s := d.sequences.next()
		if matchRoom -= s.match; s.literals > len(literals) || matchRoom < 0 {
			return nil, corrupt("a sequence is too long")
		}
		out, literals = append(out, literals[:s.literals]...), literals[s.literals:]
		if out, err = d.appendMatch(out, s.offset, s.match); err != nil {
			return nil, err
		}
	}
	if d.sequences.unread != 0 {
		return nil, corrupt("the sequences do not end with their data")
	}
	return append(out, literals...), nil
}

// appendMatch appends n bytes from offset bytes back. They may begin in earlier blocks, and may overlap what is appended.
func (d *Decoder) appendMatch(out []byte, offset int64, n int) (_ []byte, err error) {
	if offset < 1 || offset > min(d.window.size, d.window.end+int64(len(out))) {
		return nil, corrupt("a match lies outside the window")
	}
	end := len(out) + n
	if before := offset - int64(len(out)); before > 0 {
		if out, err = d.window.appendTo(out, d.window.end-before, int(min(before, int64(n)))); err != nil {
			return nil, err
		}
	}
	for from := len(out) - int(offset); len(out) < end; {
		out = append(out, out[from:min(len(out), from+end-len(out))]...)
	}
	return out, nil
}

// readLiterals decodes the first section of a compressed block.
func (d *Decoder) readLiterals(p []byte) (literals, rest []byte, err error) {
	kind, format := bitsAt(p, 0, 2), bitsAt(p, 2, 2)
	var header, size, taken int
	if kind >= typeCompressed {
		width := [4]int{10, 10, 14, 18}[format]
		header, size, taken = (4+2*width)/8, bitsAt(p, 4, width), bitsAt(p, 4+width, width)
	} else {
		width := [4]int{5, 12, 5, 20}[format]
		header = (3 + width + 7) / 8
		size = bitsAt(p, 8*header-width, width)
		if taken = size; kind == typeRLE {
			taken = 1
		}
	}
	if size > MaxSize || header+taken > len(p) {
		return nil, nil, corrupt("invalid size of literals")
	}
	p, rest = p[header:header+taken], p[header+taken:]
	switch kind {
	case typeRaw:
		return p, rest, nil
	case typeRLE:
		return fill(d.literals[:size], p[0]), rest, nil
	case typeCompressed:
		if d.huffman, p, err = huff0.ReadTable(p, d.huffman); err != nil {
			return nil, nil, corrupt(err.Error())
		}
	}
	if d.huffman == nil {
		return nil, nil, corrupt("no Huffman table to repeat")
	}
	if format == 0 {
		literals, err = d.huffman.Decoder().Decompress1X(d.literals[:0:size], p)
	} else {
		literals, err = d.huffman.Decoder().Decompress4X(d.literals[:0:size], p)
	}
	if err != nil || len(literals) != size {
		return nil, nil, corrupt("invalid Huffman stream")
	}
	return literals, rest, nil
}

func fill(p []byte, b byte) []byte {
	for n := copy(p, []byte{b}); n < len(p); n *= 2 {
		copy(p[n:], p[:n])
	}
	return p
}
