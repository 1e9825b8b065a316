package batch

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"weak"

	"github.com/klauspost/compress/zstd"

	"github.com/tidemark-io/tidemark/internal/base/overdraft"
)

// Zstd payloads are one or more frames of RFC 8878, without a dictionary. Integers are little-endian.
//
//	frame                                                                block
//	+----------+---------+------------+------+--------+---...-+-----+   +-----------------------+---------...--+
//	| magic    | descrip-| window     | dict | content| blocks| sum |   | size 21 | type 2 |last| data         |
//	| fd2fb528 | tor     | descriptor | id   | size   |       |     |   |    3 bytes            |              |
//	| u32      | u8      | u8, opt.   | opt. | opt.   |       | opt.|   +-----------------------+---------...--+
//	+----------+---------+------------+------+--------+---...-+-----+
//
//	descriptor  7-6 bytes of content size: 0, 2, 4, 8, and 0 means 1 with bit 5 | 5 single segment: no window descriptor
//	            | 2 a checksum of 4 bytes follows | 1-0 bytes of dictionary id: 0, 1, 2, 4
//	type        0 size bytes as they are, 1 one byte that is repeated size times, 2 size bytes compressed
//
// A frame declares the window that its reader must keep, and high compression levels declare 128 MiB for a batch of a
// few KiB. The declaration costs the writer nothing, so it is believed only as far as the blocks can fill it: no block
// yields more than 128 KiB. A smaller window is passed on to the library in its place. That is safe because no match can
// reach further back than the content goes.
//
// Even a frame that fills its window seldom refers back that far. It is first read with a window of at most 8 MiB,
// and only if that fails with its whole window.
const (
	zstdMagic         = 0xfd2fb528
	zstdSkippable     = 0x184d2a50 // and the next fifteen
	zstdMaxHeader     = 18
	zstdMaxBlock      = 128 << 10
	zstdMinWindow     = 1 << 10
	zstdMaxWindow     = 128 << 20 // what a reader of Kafka's accepts
	zstdPooledWindow  = 8 << 20
	zstdSingleSegment = 1 << 5
	zstdReservedBit   = 1 << 3
	zstdChecksum      = 1 << 2
)

var (
	errZstdFrame  = errors.New("a zstd frame is broken")
	errZstdWindow = errors.New("a zstd frame needs a window of more than 128 MiB")
)

type zstdDecoder struct {
	z  *zstd.Decoder
	in zstdFrames

	payload []byte
	decoded int64  // bytes handed out
	refund  func() // returns the charge for a whole window; nil if there is none
}

// largeWindow is held while a payload with a window above zstdPooledWindow is read, so that the memory of such payloads does
// not add up. Nor does their garbage: the next one takes over the last one's window unless that was collected.
var largeWindow struct {
	sync.Mutex
	last weak.Pointer[zstd.Decoder]
}

func newZstdDecoder() (*zstdDecoder, error) {
	// Concurrency 1 decodes in the caller's goroutine. Buffers "below 0" turns off decoding a payload whole.
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(zstdMaxWindow), zstd.WithDecodeBuffersBelow(0))
	if err != nil {
		return nil, err
	}
	return &zstdDecoder{z: z}, nil
}

func (d *zstdDecoder) reset(payload []byte) error {
	*d = zstdDecoder{z: d.z, in: zstdFrames{in: payload}, payload: payload}
	return d.z.Reset(&d.in)
}

func (d *zstdDecoder) decode(dst []byte, _ int64) ([]byte, error) {
	out, err := readMore(d.z, dst)
	if err != nil && err != io.EOF && d.in.err == nil && d.in.narrowed && !d.in.whole {
		if err = d.widen(); err == nil {
			out, err = readMore(d.z, dst)
		}
	}
	if err != nil {
		return nil, cmp.Or(d.in.err, err)
	}
	d.decoded += int64(len(out) - len(dst))
	return out, nil
}

// widen starts over with the whole window and skips what was handed out.
func (d *zstdDecoder) widen() error {
	if d.in.takesTurns {
		d.z = cmp.Or(largeWindow.last.Value(), d.z)
		d.refund = overdraft.Charge(zstdMaxWindow)
	}
	d.in = zstdFrames{in: d.payload, narrowed: true, whole: true, takesTurns: d.in.takesTurns}
	if err := d.z.Reset(&d.in); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, d.z, d.decoded)
	return endIsTruncation(err)
}

func (d *zstdDecoder) release() bool {
	keep := d.z.Reset(nil) == nil && !d.in.narrowed
	if d.refund != nil {
		largeWindow.last = weak.Make(d.z)
		d.refund()
	}
	if d.in.takesTurns && d.in.narrowed {
		largeWindow.Unlock()
	}
	*d = zstdDecoder{z: d.z}
	return keep
}

// zstdFrames is a payload as the library gets to see it: frame by frame, each checked to be whole, with its window
// descriptor lowered to what the frame can fill.
type zstdFrames struct {
	in     []byte // what follows the current frame
	window uint64 // the largest so far
	err    error

	// What is given out next, in this order.
	head       []byte // in headBuffer
	body       []byte
	headBuffer [zstdMaxHeader]byte

	takesTurns bool // largeWindow is held once narrowed is set
	narrowed   bool // a window is above zstdPooledWindow
	whole      bool // such windows are not cut to zstdPooledWindow
}

func (f *zstdFrames) Read(p []byte) (int, error) {
	for len(f.head) == 0 && len(f.body) == 0 {
		switch {
		case f.err != nil:
			return 0, f.err
		case len(f.in) > 0:
			f.err = f.next()
		default:
			return 0, io.EOF
		}
	}
	part := &f.head
	if len(f.head) == 0 {
		part = &f.body
	}
	n := copy(p, *part)
	*part = (*part)[n:]
	return n, nil
}

// next makes the frame at the start of the input the current one.
func (f *zstdFrames) next() error {
	if len(f.in) < 5 {
		return errTruncated
	}
	magic := binary.LittleEndian.Uint32(f.in)
	if magic&^15 == zstdSkippable {
		return f.skippable()
	}
	if magic != zstdMagic {
		return errZstdFrame
	}
	h, err := parseZstdHeader(f.in)
	if err != nil {
		return err
	}
	size, content, err := measureZstdBlocks(f.in[h.size:], h.checksum)
	if err != nil {
		return err
	}
	head := append(f.headBuffer[:0], f.in[:h.size]...)
	window := h.window
	switch {
	case window <= max(content, zstdMinWindow):
	case h.singleSegment: // the window is the content size
		return errZstdFrame
	default:
		head[5], window = zstdWindowDescriptor(max(content, zstdMinWindow))
	}
	if window > zstdMaxWindow {
		return errZstdWindow
	}
	body := f.in[h.size:][:size]
	if window > zstdPooledWindow {
		if f.takesTurns && !f.narrowed {
			largeWindow.Lock()
		}
		f.narrowed = true
	}
	if window > zstdPooledWindow && !f.whole {
		if h.singleSegment { // insert the window descriptor that such a header lacks
			head[4] &^= zstdSingleSegment
			head = append(head[:6], f.in[5:h.size]...)
		}
		head[5], window = zstdWindowDescriptor(zstdPooledWindow)
	}
	f.window = max(f.window, window)
	f.head, f.body, f.in = head, body, f.in[h.size+size:]
	return nil
}

func (f *zstdFrames) skippable() error {
	if len(f.in) < 8 {
		return errTruncated
	}
	size := 8 + int64(binary.LittleEndian.Uint32(f.in[4:]))
	if size > int64(len(f.in)) {
		return errTruncated
	}
	f.body, f.in = f.in[:size], f.in[size:]
	return nil
}

type zstdHeader struct {
	size          int
	window        uint64
	singleSegment bool
	checksum      bool
}

func parseZstdHeader(p []byte) (zstdHeader, error) {
	descriptor := p[4]
	h := zstdHeader{
		size:          5,
		singleSegment: descriptor&zstdSingleSegment != 0,
		checksum:      descriptor&zstdChecksum != 0,
	}
	if descriptor&zstdReservedBit != 0 {
		return h, errZstdFrame
	}
	windowAt := h.size
	if !h.singleSegment {
		h.size++
	}
	h.size += [4]int{0, 1, 2, 4}[descriptor&3]
	contentAt := h.size
	h.size += [4]int{0, 2, 4, 8}[descriptor>>6]
	if h.singleSegment && descriptor>>6 == 0 {
		h.size++
	}
	if len(p) < h.size {
		return h, errTruncated
	}
	if h.singleSegment {
		h.window = zstdContentSize(p[contentAt:h.size])
	} else {
		base := uint64(1) << (10 + p[windowAt]>>3)
		h.window = base + base/8*uint64(p[windowAt]&7)
	}
	return h, nil
}

func zstdContentSize(p []byte) uint64 {
	switch len(p) {
	case 1:
		return uint64(p[0])
	case 2:
		return uint64(binary.LittleEndian.Uint16(p)) + 256
	case 4:
		return uint64(binary.LittleEndian.Uint32(p))
	}
	return binary.LittleEndian.Uint64(p)
}

// measureZstdBlocks returns how many bytes the blocks at the start of p take, with the checksum after them, and the most
// that they can yield.
func measureZstdBlocks(p []byte, checksum bool) (size int, content uint64, err error) {
	for last := false; !last; {
		if len(p)-size < 3 {
			return 0, 0, errTruncated
		}
		word := uint32(p[size]) | uint32(p[size+1])<<8 | uint32(p[size+2])<<16
		last = word&1 != 0
		taken, yields := int(word>>3), uint64(word>>3)
		switch word >> 1 & 3 {
		case 1:
			taken = 1
		case 2:
			yields = zstdMaxBlock
		case 3:
			return 0, 0, errZstdFrame
		}
		if word>>3 > zstdMaxBlock {
			return 0, 0, errZstdFrame
		}
		size += 3 + taken
		content += yields
		if size > len(p) {
			return 0, 0, errTruncated
		}
	}
	if checksum {
		size += 4
	}
	if size > len(p) {
		return 0, 0, errTruncated
	}
	return size, content, nil
}

// zstdWindowDescriptor returns the descriptor of the least window of a power of two that is no smaller, and that window.
func zstdWindowDescriptor(window uint64) (byte, uint64) {
	log := byte(10)
	for uint64(1)<<log < window {
		log++
	}
	return (log - 10) << 3, uint64(1) << log
}
