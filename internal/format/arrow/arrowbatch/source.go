package arrowbatch

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
)

// Source says which records of a topic the rows of a batch were made of. It is stored in a trailer, so that rows and position
// become durable together:
//
//	for each range:  partition i32, sum u32, first i64, last i64
//	then:            id u64, range_count u32, version = 1 u32
type Source struct {
	// ID identifies the reader of the topic. It is never used again.
	ID     uint64
	Ranges []SourceRange
}

// SourceRange is the offsets of a partition from First to Last. If Last is below First, the batch moves no position.
type SourceRange struct {
	Partition int32 `json:"p"`
	// Sum is a checksum of the record at Last, which tells whether the topic still has that record there.
	Sum   uint32 `json:"s"`
	First int64  `json:"-"`
	Last  int64  `json:"o"`
}

const sourceVersion, sourceRangeBytes, sourceFooterBytes = 1, 24, 16

func (s Source) appendTo(b []byte) []byte {
	for _, r := range s.Ranges {
		b = le.AppendUint32(b, uint32(r.Partition))
		b = le.AppendUint32(b, r.Sum)
		b = le.AppendUint64(b, uint64(r.First))
		b = le.AppendUint64(b, uint64(r.Last))
	}
	b = le.AppendUint64(b, s.ID)
	b = le.AppendUint32(b, uint32(len(s.Ranges)))
	return le.AppendUint32(b, sourceVersion)
}

// sourceSize returns the length of the trailer that ends b.
func sourceSize(b []byte) (int, error) {
	if len(b) < sourceFooterBytes {
		return 0, corrupt("truncated source trailer")
	}
	if version := le.Uint32(b[len(b)-4:]); version != sourceVersion {
		return 0, corrupt("source trailer of version %d, this build reads %d", version, sourceVersion)
	}
	size := sourceFooterBytes + sourceRangeBytes*int64(le.Uint32(b[len(b)-8:]))
	if size > int64(len(b)) {
		return 0, corrupt("a source trailer of %d bytes in %d", size, len(b))
	}
	return int(size), nil
}

func decodeSource(b []byte) (*Source, error) {
	size, err := sourceSize(b)
	if err != nil {
		return nil, err
	}
	s := &Source{ID: le.Uint64(b[len(b)-sourceFooterBytes:])}
	for b = b[len(b)-size:]; len(b) > sourceFooterBytes; b = b[sourceRangeBytes:] {
		s.Ranges = append(s.Ranges, SourceRange{int32(le.Uint32(b)), le.Uint32(b[4:]), int64(le.Uint64(b[8:])), int64(le.Uint64(b[16:]))})
	}
	return s, nil
}

// Text returns the form in which nodes exchange a source, which is empty for nil.
func (s *Source) Text() string {
	if s == nil {
		return ""
	}
	return base64.StdEncoding.EncodeToString(s.appendTo(nil))
}

// ParseSource is the inverse of [Source.Text].
func ParseSource(text string) (*Source, error) {
	if text == "" {
		return nil, nil
	}
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, corrupt("source: %v", err)
	}
	return decodeSource(b)
}

// WithSource adds a trailer, unless s is nil, to a batch that has rows and none yet. The result may reuse b's memory.
func (b Batch) WithSource(s *Source) (Batch, error) {
	if s == nil {
		return b, nil
	}
	// Growing by append would leave a quarter unused for as long as the batch is cached.
	if size := len(b) + len(s.Ranges)*sourceRangeBytes + sourceFooterBytes; size > cap(b) {
		b = append(make([]byte, 0, size), b...)
	}
	b = s.appendTo(b)
	if len(b) > MaxBytes {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, len(b), MaxBytes)
	}
	b[attributesAt] |= hasSource
	le.PutUint32(b[lengthAt:], uint32(len(b)-magicAt))
	le.PutUint32(b[crcAt:], crc32.Checksum(b[schemaAt:], castagnoli))
	return b, nil
}

// Source returns the trailer of a verified batch, or nil.
func (b Batch) Source() *Source {
	if b[attributesAt]&hasSource == 0 {
		return nil
	}
	s, _ := decodeSource(b) // Verify has checked it
	return s
}

// encapsulated returns the bytes between the change vector and the trailer.
func (b Batch) encapsulated() ([]byte, error) {
	rest := b[HeaderSize+len(b.Changes()):]
	if b[attributesAt]&hasSource == 0 {
		return rest, nil
	}
	size, err := sourceSize(rest)
	return rest[:len(rest)-size], err
}
