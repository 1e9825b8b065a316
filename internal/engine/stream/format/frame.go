package format

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// A frame, 24 bytes and its body, big-endian. Positions are logical: bytes since the node's log began. Both checksums are
// CRC-32/ISO-HDLC without the top bit.
//
//	+------------+----------+-----------------+----------------+------------------+----------+
//	| magic      | body len | body offset     | body crc       | header crc       | body     |
//	| u32        | u32      | i64, this + 24  | of the body    | of bytes 0 to 20 | a record |
//	+------------+----------+-----------------+----------------+------------------+----------+
//	0            4          8                 16               20                 24
//
// The body of a padding frame is zeros, and its checksum is 0.
const (
	FrameMagic   = 0x87654321
	PaddingMagic = 0x76543210

	// FrameHeaderSize is the number of bytes in front of a frame's body.
	FrameHeaderSize = 24
)

// Window is the part of a log's logical space that one WAL object owns, in bytes (WOB-2).
const Window = catalog.Window

// MaxPayload is the largest payload of a record, in bytes (FRM-4).
const MaxPayload = Window - FrameHeaderSize - RecordHeaderSize

// Frame is a record in the WAL, or padding of another writer.
type Frame struct {
	// Offset is where the frame begins, in logical bytes.
	Offset int64
	// Size is its length with the header.
	Size int
	// Padding frames have no record.
	Padding bool
	Record  Record
	// HeaderChecksum and BodyChecksum are those in the frame, which decoding has verified.
	HeaderChecksum, BodyChecksum uint32
}

// CRC31 is the checksum of frames.
func CRC31(b []byte) uint32 { return crc32.ChecksumIEEE(b) & 0x7FFFFFFF }

// FrameLen is the length of a record's frame.
func FrameLen(r Record) int { return FrameHeaderSize + r.EncodedLen() }

// AppendFrame appends the frame of a record to b. Its first byte lies at a logical offset of the log.
func AppendFrame(b []byte, offset int64, r Record) []byte {
	start := len(b)
	b = append(b, make([]byte, FrameHeaderSize)...)
	b = r.AppendTo(b)
	header, body := b[start:start+FrameHeaderSize], b[start+FrameHeaderSize:]
	binary.BigEndian.PutUint32(header, FrameMagic)
	binary.BigEndian.PutUint32(header[4:], uint32(len(body)))
	binary.BigEndian.PutUint64(header[8:], uint64(offset+FrameHeaderSize))
	binary.BigEndian.PutUint32(header[16:], CRC31(body))
	binary.BigEndian.PutUint32(header[20:], CRC31(header[:20]))
	return b
}

// DecodeFrameLen returns the length in bytes of the frame whose header is at the front of b, header included. The rest of
// the frame need not be in b. The header is verified as [DecodeFrame] verifies it.
func DecodeFrameLen(object string, offset int64, b []byte) (int64, error) {
	s := Source{object, offset}
	if len(b) < FrameHeaderSize {
		return 0, s.Short("frame", FrameHeaderSize, len(b))
	}
	stored := binary.BigEndian.Uint32(b[20:])
	if computed := CRC31(b[:20]); stored != computed {
		return 0, s.Differs("checksum of a frame's header", HexNumber(computed), HexNumber(stored))
	}
	magic := binary.BigEndian.Uint32(b)
	if magic != FrameMagic && magic != PaddingMagic {
		return 0, s.version("frame", HexNumber(magic), HexNumber(FrameMagic))
	}
	if bodyOffset := int64(binary.BigEndian.Uint64(b[8:])); bodyOffset != offset+FrameHeaderSize {
		return 0, s.Differs("a frame's body offset", offset+FrameHeaderSize, bodyOffset)
	}
	size := binary.BigEndian.Uint32(b[4:])
	if size > Window-FrameHeaderSize {
		return 0, s.Differs("a frame's body length", "at most a window", size)
	}
	return FrameHeaderSize + int64(size), nil
}

// DecodeFrame decodes the frame at the front of b, which lies at a logical offset of the log, and returns what follows it
// (FRM-1 to FRM-4). Errors carry the logical offset as their position.
func DecodeFrame(object string, offset int64, b []byte) (f Frame, rest []byte, err error) {
	s := Source{object, offset}
	n, err := DecodeFrameLen(object, offset, b)
	if err != nil {
		return f, nil, err
	}
	size := int(n)
	if size > len(b) {
		return f, nil, s.Short("a frame's body", size-FrameHeaderSize, len(b)-FrameHeaderSize)
	}
	f = Frame{
		Offset: offset, Size: size, Padding: binary.BigEndian.Uint32(b) == PaddingMagic,
		HeaderChecksum: binary.BigEndian.Uint32(b[20:]), BodyChecksum: binary.BigEndian.Uint32(b[16:]),
	}
	body := b[FrameHeaderSize:f.Size]
	if !f.Padding {
		f.Record, err = decodeBody(s, b, body)
	}
	return f, b[f.Size:], err
}

// decodeBody decodes the single record of a data frame (FRM-1).
func decodeBody(s Source, frame, body []byte) (Record, error) {
	stored := binary.BigEndian.Uint32(frame[16:])
	if computed := CRC31(body); stored != computed {
		return Record{}, s.Differs("checksum of a frame's body", HexNumber(computed), HexNumber(stored))
	}
	r, rest, err := decodeRecord(s.At(FrameHeaderSize), body)
	if err == nil && len(rest) > 0 {
		err = s.Differs("bytes behind a frame's record", 0, len(rest))
	}
	return r, err
}
