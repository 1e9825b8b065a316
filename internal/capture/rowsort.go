package capture

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/klauspost/compress/s2"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	sortMemoryBytes  = 32 << 20
	sortReserveBytes = 1 << 30
	// runBlockBytes is small, since a merge holds two blocks of each run.
	runBlockBytes = 32 << 10
	// runHeaderBytes precede each row of a run: its hash, its count and its length.
	runHeaderBytes = pgsource.HashLength + 8 + 4
)

// rowSort is an external merge sort of rows by hash, which counts equal ones. Call add, then finish, then next. It must be closed.
type rowSort struct {
	// dir is created on demand. If it is empty, the runs stay in memory.
	dir         string
	memoryBytes int
	// reserveBytes of the disk are left to the logs.
	reserveBytes int64

	pending      []equalRows
	pendingBytes int
	memory       arena
	// file has no name, so a crash leaves no rows behind. It is nil until it is needed.
	file      *os.File
	fileBytes int64
	// runs has those with further rows, ordered by their next hash.
	runs []*sortedRun
}

// sortedRun has read the header of its next row.
type sortedRun struct {
	reader *s2.Reader
	header [runHeaderBytes]byte
}

func (r *sortedRun) hash() []byte { return r.header[:pgsource.HashLength] }

// add keeps neither argument.
func (s *rowSort) add(hash, row []byte) error {
	s.pending = append(s.pending, equalRows{hash: string(hash), row: s.memory.copy(row), count: 1})
	s.pendingBytes += len(row) + 200 // about the size of the struct and its hash
	if s.pendingBytes < s.memoryBytes {
		return nil
	}
	return s.endRun(s.dir != "")
}

func (s *rowSort) finish() error { return s.endRun(false) }

func (s *rowSort) endRun(toDisk bool) error {
	encoded, err := encodeRun(s.pending)
	if err != nil {
		return err
	}
	s.pending = nil
	s.pendingBytes = 0
	var content io.Reader = bytes.NewReader(encoded)
	if toDisk {
		if content, err = s.spill(encoded); err != nil {
			return fmt.Errorf("a table without a key is sorted in %s: %w", s.dir, err)
		}
	}
	return s.advance(&sortedRun{reader: s2.NewReader(content, s2.ReaderMaxBlockSize(runBlockBytes))})
}

// encodeRun sorts the rows. S2 also gives each block a checksum.
func encodeRun(rows []equalRows) ([]byte, error) {
	slices.SortFunc(rows, func(a, b equalRows) int { return strings.Compare(a.hash, b.hash) })
	var encoded bytes.Buffer
	w := s2.NewWriter(&encoded, s2.WriterBlockSize(runBlockBytes), s2.WriterConcurrency(1))
	var record []byte
	for i, g := range rows {
		if i+1 < len(rows) && rows[i+1].hash == g.hash {
			rows[i+1].count += g.count
			continue
		}
		record = append(record[:0], g.hash...)
		record = binary.LittleEndian.AppendUint64(record, uint64(g.count))
		record = binary.LittleEndian.AppendUint32(record, uint32(len(g.row)))
		record = append(record, g.row...)
		if _, err := w.Write(record); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return encoded.Bytes(), err
}

func (s *rowSort) spill(encoded []byte) (_ io.Reader, err error) {
	if s.file == nil {
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return nil, err
		}
		if s.file, err = os.CreateTemp(s.dir, "sort-"); err != nil {
			return nil, err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return nil, err
		}
	}
	if disk, canTell := vfs.OS().(vfs.SpaceReporter); canTell {
		if free, _, err := disk.Space(s.dir); err == nil && free-int64(len(encoded)) < s.reserveBytes {
			return nil, fmt.Errorf("less than %d MiB of its disk would stay free", s.reserveBytes>>20)
		}
	}
	start := s.fileBytes
	s.fileBytes += int64(len(encoded))
	_, err = s.file.WriteAt(encoded, start)
	return io.NewSectionReader(s.file, start, int64(len(encoded))), err
}

// advance puts a run among the others, unless it has ended.
func (s *rowSort) advance(r *sortedRun) error {
	_, err := io.ReadFull(r.reader, r.header[:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return err
	}
	at, _ := slices.BinarySearchFunc(s.runs, r, func(a, b *sortedRun) int { return bytes.Compare(a.hash(), b.hash()) })
	s.runs = slices.Insert(s.runs, at, r)
	return nil
}

func (s *rowSort) isDone() bool { return len(s.runs) == 0 }

// next returns all rows with the next hash. The sort must not be done.
func (s *rowSort) next() (equalRows, error) {
	g := equalRows{hash: string(s.runs[0].hash())}
	for !s.isDone() && string(s.runs[0].hash()) == g.hash {
		r := s.runs[0]
		s.runs = slices.Delete(s.runs, 0, 1)
		g.count += int64(binary.LittleEndian.Uint64(r.header[pgsource.HashLength:]))
		g.row = make([]byte, binary.LittleEndian.Uint32(r.header[pgsource.HashLength+8:]))
		_, err := io.ReadFull(r.reader, g.row)
		if err := cmp.Or(err, s.advance(r)); err != nil {
			return g, fmt.Errorf("reading the temporary file of a sort: %w", err)
		}
	}
	return g, nil
}

func (s *rowSort) close() {
	if s.file != nil {
		_ = s.file.Close() // nothing needs its content
	}
}
