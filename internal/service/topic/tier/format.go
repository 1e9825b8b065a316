package tier

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"

	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/objstore"
)

// An object has the key
//
//	tiered/CLUSTER/TOPIC-ID/PARTITION/BASE_END_EPOCH_TIMESTAMP_BYTES_VERSION.segment
//
// VERSION is the version of the partition's checkpoint at the upload. Below metadata level 10 it is left out, with its underscore.
// The object holds BYTES bytes of record batches, exactly as in a .log file, followed by its index. Numbers are big-endian.
//
//	"TMTS" | version u32 = 2 | chunks u32 | aborted u32 | epochs u32 | snapshot bytes u32
//	per chunk:    end offset i64 | position i64 | max timestamp i64 | bytes u32 | CRC-32 (IEEE) u32
//	per aborted:  producer i64 | first offset i64 | marker offset i64 | last stable offset i64
//	per epoch:    epoch i32 | start offset i64
//	the .snapshot file of the producers at END, if there was one
//	CRC-32C of the index, u32
//
// Version 1 has CRC-32C for the chunks too, which Go computes at a third of the speed for data outside the CPU's cache.
//
// A checkpoint has the metadata key tiered/TOPIC-ID/PARTITION and the value
//
//	"TMTC" | version u32 = 1 | log start i64 | end of the copies i64
const (
	keyPrefix         = "tiered/"
	indexMagic        = 0x544d5453
	checkpointMagic   = 0x544d5443
	indexVersion      = 2
	checkpointVersion = 1
	maxIndexBytes     = 1 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segment is one object, as its key describes it.
type segment struct {
	key          string
	base, end    int64 // offsets; end is exclusive
	epoch        int32 // leader epoch of the last offset, -1 if unknown
	maxTimestamp int64
	bytes        int64 // of the batches
	indexBytes   int64
	version      uint64 // of the checkpoint at the upload, or 0
}

func (s segment) name() string {
	name := fmt.Sprintf("%020d_%020d_%d_%d_%d", s.base, s.end, s.epoch, s.maxTimestamp, s.bytes)
	if s.version != 0 {
		name += fmt.Sprint("_", s.version)
	}
	return name + ".segment"
}

// parseSegment reports false for an object that is not a segment.
func parseSegment(o objstore.Info) (segment, bool) {
	s, name := segment{key: o.Key}, path.Base(o.Key)
	// The version may be missing. Any other difference shows in the comparison of the names.
	_, _ = fmt.Sscanf(name, "%d_%d_%d_%d_%d_%d", &s.base, &s.end, &s.epoch, &s.maxTimestamp, &s.bytes, &s.version)
	s.indexBytes = o.Size - s.bytes
	return s, s.name() == name && s.base >= 0 && s.base < s.end && s.bytes >= 0 &&
		s.indexBytes > 0 && s.indexBytes <= maxIndexBytes
}

// chunk is a run of whole batches: the unit of reading, checking and caching.
type chunk struct {
	End, Position, MaxTimestamp int64
	Bytes, CRC                  uint32
}

// limit is the position after the chunk.
func (c chunk) limit() int64 { return c.Position + int64(c.Bytes) }

type index struct {
	version uint32
	chunks  []chunk
	// aborted has every aborted transaction that overlaps the segment, wherever its marker is, so a read needs one index.
	aborted  []kafkalog.AbortedTxn
	epochs   []kafkalog.EpochEntry // from the log start to the segment's end
	snapshot []byte
}

func (x *index) checksum(data []byte) uint32 {
	if x.version == 1 {
		return crc32.Checksum(data, castagnoli)
	}
	return crc32.ChecksumIEEE(data)
}

func (x *index) verify(c chunk, data []byte) error {
	if sum := x.checksum(data); sum != c.CRC {
		return fmt.Errorf("corrupt chunk: checksum %08x instead of %08x", sum, c.CRC)
	}
	return nil
}

type indexHeader struct{ Magic, Version, Chunks, Aborted, Epochs, Snapshot uint32 }

func (x *index) encode() []byte {
	h := indexHeader{indexMagic, x.version,
		uint32(len(x.chunks)), uint32(len(x.aborted)), uint32(len(x.epochs)), uint32(len(x.snapshot))}
	var b []byte
	for _, part := range []any{h, x.chunks, x.aborted, x.epochs, x.snapshot} {
		b, _ = binary.Append(b, binary.BigEndian, part) // fails only for types without a fixed size
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeIndex parses the index of an object with dataBytes of batches.
func decodeIndex(b []byte, dataBytes int64) (*index, error) {
	var h indexHeader
	n, err := binary.Decode(b, binary.BigEndian, &h)
	switch {
	case err != nil || h.Magic != indexMagic:
		return nil, errors.New("corrupt index: wrong magic")
	case h.Version < 1 || h.Version > indexVersion:
		return nil, fmt.Errorf("the index has version %d, and this server reads versions 1 to %d", h.Version, indexVersion)
	case int64(len(b)) != int64(n)+32*int64(h.Chunks)+32*int64(h.Aborted)+12*int64(h.Epochs)+int64(h.Snapshot)+4:
		return nil, errors.New("corrupt index: wrong length")
	case crc32.Checksum(b[:len(b)-4], castagnoli) != binary.BigEndian.Uint32(b[len(b)-4:]):
		return nil, errors.New("corrupt index: wrong checksum")
	}
	x := &index{h.Version, make([]chunk, h.Chunks), make([]kafkalog.AbortedTxn, h.Aborted),
		make([]kafkalog.EpochEntry, h.Epochs), make([]byte, h.Snapshot)}
	for _, part := range []any{x.chunks, x.aborted, x.epochs, x.snapshot} {
		b = b[n:]
		if n, err = binary.Decode(b, binary.BigEndian, part); err != nil {
			return nil, fmt.Errorf("corrupt index: %w", err)
		}
	}
	var position, end int64
	for _, c := range x.chunks {
		if c.Position != position || c.Bytes == 0 || c.End <= end {
			return nil, errors.New("corrupt index: chunks are out of order")
		}
		position, end = position+int64(c.Bytes), c.End
	}
	if position != dataBytes {
		return nil, fmt.Errorf("corrupt index: it covers %d of %d bytes", position, dataBytes)
	}
	return x, nil
}

// checkpoint is what the metadata log keeps of a tiered partition.
type checkpoint struct{ start, end int64 }

func (c checkpoint) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, []int64{checkpointMagic<<32 | checkpointVersion, c.start, c.end})
	return b
}

func decodeCheckpoint(b []byte) (checkpoint, error) {
	var fields [3]int64
	if _, err := binary.Decode(b, binary.BigEndian, fields[:]); err != nil || fields[0]>>32 != checkpointMagic {
		return checkpoint{}, errors.New("corrupt tiering checkpoint")
	}
	if version := uint32(fields[0]); version != checkpointVersion {
		return checkpoint{}, fmt.Errorf("the tiering checkpoint has version %d, and this server reads version %d", version, checkpointVersion)
	}
	return checkpoint{fields[1], fields[2]}, nil
}
