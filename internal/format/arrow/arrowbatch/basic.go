package arrowbatch

import (
	"bytes"
	"hash/crc32"
	"math"
)

// The basic format is the one that programs outside this repository read and write: version 1, with no attribute but append-only.

// VerifyBasic is [Batch.Verify], and also refuses what the basic format lacks.
func (b Batch) VerifyBasic() error {
	switch {
	case len(b) < HeaderSize:
	case b[magicAt] != Magic:
		return corrupt("format version %d, expected %d", b[magicAt], Magic)
	case b[attributesAt]&^appendOnly != 0:
		return corrupt("unknown attributes %#02x", b[attributesAt])
	}
	return b.Verify()
}

// Basic returns a copy of a verified batch of Arrow rows in the basic format, without compression. It may be larger than [MaxBytes].
func (b Batch) Basic() (Batch, error) {
	m, err := b.Message()
	if err != nil {
		return nil, err
	}
	if m.Codec == None && b[attributesAt]&^appendOnly == 0 {
		return bytes.Clone(b), nil
	}
	if m, err = m.Recompress(None); err != nil {
		return nil, err
	}
	out, err := joinWithin(math.MaxInt32, b[:HeaderSize], b.Changes(), m)
	if err != nil {
		return nil, err
	}
	out[attributesAt] &= appendOnly
	le.PutUint32(out[crcAt:], crc32.Checksum(out[schemaAt:], castagnoli))
	return out, nil
}

// IsReproducible reports whether a batch is uncompressed, and its message m is laid out as this package would do it. Only then does
// compressing and decompressing it give the same bytes and CRC again.
func (b Batch) IsReproducible(m Message) bool {
	rest, err := b.encapsulated()
	if err != nil || m.Codec != None {
		return false
	}
	for _, part := range append([][]byte{encapsulate(m.Metadata())}, m.Body()...) {
		if !bytes.HasPrefix(rest, part) {
			return false
		}
		rest = rest[len(part):]
	}
	return len(rest) == 0
}
