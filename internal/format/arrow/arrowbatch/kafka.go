package arrowbatch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// A batch of an object topic holds a Kafka batch as it came, in place of an Arrow message:
//
//	52 ceiling  i64   no record up to the end of this batch has a larger timestamp
//	60 a Kafka batch of format version 2, or nothing in a filler
//
// record_count is the number of offsets that the batch covers. The Kafka batch lies among them, and the others are unused. The
// header's CRC ends with the Kafka batch's own, which covers the rest, so that no byte is summed twice.
const (
	kafkaAt = HeaderSize + 8

	// Positions in a Kafka batch, whose numbers are big-endian.
	kafkaLengthAt, kafkaEpochAt, kafkaMagicAt, kafkaCRCAt = 8, 12, 16, 17
	kafkaAttributesAt, kafkaDeltaAt, kafkaHeaderSize      = 21, 23, 61
)

var be = binary.BigEndian

// WrapKafka copies a Kafka batch into a new batch with the BaseOffset, Rows, Timestamp and LeaderEpoch of h. An empty body makes a
// filler. It fails with [ErrTooLarge] above [MaxBytes].
func WrapKafka(h Header, ceiling int64, body []byte) (Batch, error) {
	if size := kafkaAt + len(body); size > MaxBytes {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, size, MaxBytes)
	}
	var header [kafkaAt]byte
	b := Batch(bytes.Join([][]byte{header[:], body}, nil))
	le.PutUint32(b[lengthAt:], uint32(len(b)-magicAt))
	b[magicAt] = Magic
	b[attributesAt] = appendOnly | kafkaBody
	le.PutUint64(b[writerAt:], ^uint64(0))
	le.PutUint32(b[sequenceAt:], ^uint32(0))
	b.SealKafka(h, ceiling)
	return b, nil
}

// SealKafka overwrites what [WrapKafka] took from h and ceiling. It must follow a change of the Kafka batch's offset or leader epoch.
func (b Batch) SealKafka(h Header, ceiling int64) {
	b.Stamp(h.BaseOffset, h.Timestamp, h.LeaderEpoch)
	le.PutUint32(b[deltaAt:], uint32(h.Rows-1))
	le.PutUint32(b[rowsAt:], uint32(h.Rows))
	le.PutUint64(b[HeaderSize:], uint64(ceiling))
	le.PutUint32(b[crcAt:], b.checksum())
}

// IsKafka reports whether the batch holds a Kafka batch, or is a filler, and so has no Arrow message.
func (b Batch) IsKafka() bool { return b[attributesAt]&kafkaBody != 0 }

// Kafka returns the Kafka batch, which aliases b and is empty for a filler. [Batch.IsKafka] must hold.
func (b Batch) Kafka() []byte { return b[kafkaAt:] }

// Ceiling returns the timestamp ceiling in ms since 1970. [Batch.IsKafka] must hold.
func (b Batch) Ceiling() int64 { return int64(le.Uint64(b[HeaderSize:])) }

func (b Batch) checksum() uint32 {
	end := len(b)
	if b.IsKafka() {
		end = min(end, kafkaAt+kafkaAttributesAt)
	}
	return crc32.Checksum(b[schemaAt:end], castagnoli)
}

// verifyKafka checks what follows a valid header.
func (b Batch) verifyKafka() error {
	h := b.Header()
	switch {
	case b[magicAt] != Magic:
		return corrupt("a Kafka batch in format version %d", b[magicAt])
	case b[attributesAt] != appendOnly|kafkaBody || h.WriterID != -1 || h.Rows == 0:
		return corrupt("a Kafka batch with attributes %#02x, writer id %d and %d offsets", b[attributesAt], h.WriterID, h.Rows)
	case len(b) == kafkaAt:
		return nil
	case len(b) < kafkaAt+kafkaHeaderSize:
		return corrupt("truncated Kafka batch")
	}
	body := b.Kafka()
	if length := be.Uint32(body[kafkaLengthAt:]); int64(length) != int64(len(body)-kafkaEpochAt) || body[kafkaMagicAt] != 2 {
		return corrupt("a Kafka batch of version %d and length %d in %d bytes", body[kafkaMagicAt], length, len(body))
	}
	if stored, computed := be.Uint32(body[kafkaCRCAt:]), crc32.Checksum(body[kafkaAttributesAt:], castagnoli); stored != computed {
		return corrupt("stored CRC of the Kafka batch is %#08x, computed %#08x", stored, computed)
	}
	first, delta := int64(be.Uint64(body)), int64(be.Uint32(body[kafkaDeltaAt:]))
	if first < h.BaseOffset || first >= h.End()-delta {
		return corrupt("the Kafka batch has offsets %d to %d, outside %d to %d", first, first+delta, h.BaseOffset, h.End()-1)
	}
	return nil
}
