package laketable

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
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
	// DiskBytes is the size of all temporary files above which a [Reader] sorts only a part of a file at a time. The default is 1 GiB.
	DiskBytes int64

	used atomic.Int64
}

// Used returns the bytes of the temporary files that are open.
func (s *SortSpace) Used() int64 { return s.used.Load() }

func (s *SortSpace) memory() int64 { return cmp.Or(s.MemoryBytes, defaultSortMemory) }

func (s *SortSpace) isFull() bool { return s.Used() >= cmp.Or(s.DiskBytes, defaultSortDisk) }

func (s Storage) sortSpace() *SortSpace { return cmp.Or(s.Sorts, &SortSpace{}) }

// spillFile holds compressed batches until it is closed.
type spillFile struct {
	space  *SortSpace
	file   *os.File // nil if memory has the content
	memory []byte
	size   int64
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
	message, err := arrowbatch.NewMessage(rows, arrowbatch.Zstd)
	if err != nil {
		return block{}, err
	}
	metadata := message.Metadata()
	data := bytes.Join(append([][]byte{metadata}, message.Body()...), nil)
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
	data := make([]byte, b.bytes)
	if f.file == nil {
		copy(data, f.memory[b.start:])
	} else if _, err := f.file.ReadAt(data, b.start); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrTemporaryFile, err) // never io.EOF
	}
	if crc32.Checksum(data, castagnoli) != b.checksum {
		return nil, fmt.Errorf("%w: it does not have what was written", ErrTemporaryFile)
	}
	message, err := arrowbatch.ParseMessage(data[:b.metadataBytes], data[b.metadataBytes:])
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
