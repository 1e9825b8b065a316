package laketable

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/klauspost/compress/s2"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

const (
	defaultSortMemory = 32 << 20
	defaultSortDisk   = 1 << 30
)

// ErrTemporaryFile is a failure of the local disk during a sort. It says nothing about the files of a table.
var ErrTemporaryFile = errors.New("the temporary file of a sort has failed")

// SortSpace is where sorts keep the rows that do not fit their memory. One serves all tables of a process, concurrently.
type SortSpace struct {
	// Dir is created on demand. Its files lose their names at once, so a crash leaves no rows. If it is empty, memory is used.
	Dir string
	// MemoryBytes is about the most that one sort holds. The default is 32 MiB.
	MemoryBytes int64
	// DiskBytes is the size of all temporary files above which a [Reader] sorts only a part of a run at a time. The default is 1 GiB.
	DiskBytes int64

	used atomic.Int64
}

// Used returns the bytes of the temporary files that are open.
func (s *SortSpace) Used() int64 { return s.used.Load() }

func (s *SortSpace) memory() int64 { return cmp.Or(s.MemoryBytes, defaultSortMemory) }

func (s *SortSpace) isFull() bool { return s.Used() >= cmp.Or(s.DiskBytes, defaultSortDisk) }

func (s Storage) sortSpace() *SortSpace { return cmp.Or(s.Sorts, &SortSpace{}) }

// spillFile holds compressed batches until it is closed. S2 takes a fraction of the time of zstd, for more space.
type spillFile struct {
	space  *SortSpace
	file   *os.File // nil if memory has the content
	memory []byte
	size   int64
	// raw and compressed are reused for each block.
	raw, compressed []byte
}

// block is where a batch is in a [spillFile].
type block struct {
	start                int64
	metadataBytes, bytes int
	checksum             uint32
}

func (s *SortSpace) newFile() (*spillFile, error) {
	if s.Dir == "" {
		return &spillFile{space: s}, nil
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTemporaryFile, err)
	}
	file, err := os.CreateTemp(s.Dir, "sort-")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTemporaryFile, err)
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTemporaryFile, errors.Join(err, file.Close()))
	}
	return &spillFile{space: s, file: file}, nil
}

func (f *spillFile) write(rows arrow.RecordBatch) (block, error) {
	message, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	if err != nil {
		return block{}, err
	}
	metadata := message.Metadata()
	f.raw = f.raw[:0]
	for _, part := range message.Body() { // first, which keeps its buffers aligned
		f.raw = append(f.raw, part...)
	}
	f.raw = append(f.raw, metadata...)
	f.compressed = s2.Encode(f.compressed[:cap(f.compressed)], f.raw) //nolint:staticcheck // a block of its successor has at most 8 MiB
	data := f.compressed
	if f.file == nil {
		f.memory = append(f.memory, data...)
	} else if _, err := f.file.WriteAt(data, f.size); err != nil {
		return block{}, fmt.Errorf("%w: %w", ErrTemporaryFile, err)
	}
	b := block{start: f.size, metadataBytes: len(metadata), bytes: len(data), checksum: crc32.Checksum(data, castagnoli)}
	f.size += int64(len(data))
	f.space.used.Add(int64(len(data)))
	return b, nil
}

func (f *spillFile) read(b block, schema *arrow.Schema) (arrow.RecordBatch, error) {
	f.compressed = slices.Grow(f.compressed[:0], b.bytes)
	data := f.compressed[:b.bytes]
	if f.file == nil {
		copy(data, f.memory[b.start:])
	} else if _, err := f.file.ReadAt(data, b.start); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrTemporaryFile, err) // never io.EOF
	}
	if crc32.Checksum(data, castagnoli) != b.checksum {
		return nil, fmt.Errorf("%w: it does not have what was written", ErrTemporaryFile)
	}
	raw, err := s2.Decode(nil, data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTemporaryFile, err)
	}
	bodyBytes := len(raw) - b.metadataBytes
	message, err := arrowbatch.ParseMessage(raw[bodyBytes:], raw[:bodyBytes])
	if err != nil {
		return nil, err
	}
	return message.DecodeTrusted(schema)
}

func (f *spillFile) close() {
	if f.file != nil {
		_ = f.file.Close() // nothing needs its content
	}
	f.space.used.Add(-f.size)
}
