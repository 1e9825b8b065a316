// Package extsort is an external merge sort that combines the records of each key.
package extsort

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/tidemark-io/tidemark/vfs"
)

const (
	defaultReserveBytes = 1 << 30
	// runBlockBytes is small, since a merge holds two blocks of each run.
	runBlockBytes = 8 << 10
	// headerBytes precede each record of a run: its number, and the lengths of its key and value.
	headerBytes = 8 + 4 + 4
	// entryBytes is the size of an [entry].
	entryBytes = 32
)

// ErrTemporaryFile is a failure of the local disk, or a lack of space on it.
var ErrTemporaryFile = errors.New("the temporary file of a sort has failed")

// Record is sorted by the bytes of its key. Of several with one key, any one gives the value.
type Record struct {
	Key, Value []byte
	Number     int64
}

// Sorter is not safe for concurrent use. Call Add, then Finish, then Next. It must be closed.
type Sorter struct {
	// Dir is created on demand. If it is empty, the runs stay in memory.
	Dir string
	// MemoryBytes is the size of the records that are sorted at once.
	MemoryBytes int
	// ReserveBytes of the disk are left to the logs. The default is 1 GiB.
	ReserveBytes int64
	// Combine returns the number for two records with one key, which it gets in any order.
	Combine func(a, b int64) int64

	// pending has the records of the next run, and data their keys and values.
	pending []entry
	data    []byte
	// file has no name, so a crash leaves no records behind. It is nil until it is needed.
	file      *os.File
	fileBytes int64
	// runs has those with further records. The one with the lowest key is last.
	runs    []*run
	current Record
}

// entry is a record whose key and value are in [Sorter.data].
type entry struct {
	// prefix has the first bytes of the key, which decide most comparisons.
	prefix               uint64
	number               int64
	start                int
	keyBytes, valueBytes uint32
}

// run has read the header and the key of its next record.
type run struct {
	reader *s2.Reader
	header [headerBytes]byte
	key    []byte
}

// Add copies a record. An error matches [ErrTemporaryFile].
func (s *Sorter) Add(r Record) error {
	var prefix [8]byte
	copy(prefix[:], r.Key)
	s.pending = append(s.pending, entry{
		prefix: binary.BigEndian.Uint64(prefix[:]), number: r.Number, start: len(s.data), keyBytes: uint32(len(r.Key)), valueBytes: uint32(len(r.Value)),
	})
	s.data = append(s.data, r.Key...)
	s.data = append(s.data, r.Value...)
	if len(s.data)+entryBytes*len(s.pending) < s.MemoryBytes {
		return nil
	}
	return s.fileError(s.endRun(s.Dir != ""))
}

// Finish ends the input.
func (s *Sorter) Finish() error {
	err := s.endRun(false)
	s.pending = nil
	s.data = nil
	return err
}

func (s *Sorter) fileError(cause error) error {
	if cause == nil {
		return nil
	}
	return fmt.Errorf("%w in %s: %w", ErrTemporaryFile, s.Dir, cause)
}

func (s *Sorter) endRun(toDisk bool) error {
	encoded, err := s.encodeRun()
	if err != nil {
		return err
	}
	s.pending = s.pending[:0]
	s.data = s.data[:0]
	var content io.Reader = bytes.NewReader(encoded)
	if toDisk {
		if content, err = s.spill(encoded); err != nil {
			return err
		}
	}
	return s.addRun(content)
}

func (s *Sorter) addRun(content io.Reader) error {
	return s.advance(&run{reader: s2.NewReader(content, s2.ReaderMaxBlockSize(runBlockBytes))})
}

func newRunWriter(to io.Writer) *s2.Writer {
	return s2.NewWriter(to, s2.WriterBlockSize(runBlockBytes), s2.WriterConcurrency(1))
}

func appendRecord(to []byte, r Record) []byte {
	to = binary.LittleEndian.AppendUint64(to, uint64(r.Number))
	to = binary.LittleEndian.AppendUint32(to, uint32(len(r.Key)))
	to = binary.LittleEndian.AppendUint32(to, uint32(len(r.Value)))
	return append(append(to, r.Key...), r.Value...)
}

func (s *Sorter) compare(a, b entry) int {
	if a.prefix != b.prefix {
		return cmp.Compare(a.prefix, b.prefix)
	}
	return bytes.Compare(s.data[a.start:][:a.keyBytes], s.data[b.start:][:b.keyBytes])
}

// encodeRun sorts the pending records. S2 also gives each block a checksum.
func (s *Sorter) encodeRun() ([]byte, error) {
	entries := s.pending
	slices.SortFunc(entries, s.compare)
	var encoded bytes.Buffer
	w := newRunWriter(&encoded)
	var record []byte
	for i, e := range entries {
		if i+1 < len(entries) && s.compare(e, entries[i+1]) == 0 {
			entries[i+1].number = s.Combine(e.number, entries[i+1].number)
			continue
		}
		data := s.data[e.start:][:e.keyBytes+e.valueBytes]
		record = appendRecord(record[:0], Record{Key: data[:e.keyBytes], Value: data[e.keyBytes:], Number: e.number})
		if _, err := w.Write(record); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return encoded.Bytes(), err
}

func (s *Sorter) spill(encoded []byte) (_ io.Reader, err error) {
	if s.file == nil {
		if err := os.MkdirAll(s.Dir, 0o700); err != nil {
			return nil, err
		}
		if s.file, err = os.CreateTemp(s.Dir, "sort-"); err != nil {
			return nil, err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return nil, err
		}
	}
	if disk, canTell := vfs.OS().(vfs.SpaceReporter); canTell {
		reserve := cmp.Or(s.ReserveBytes, defaultReserveBytes)
		if free, _, err := disk.Space(s.Dir); err == nil && free-int64(len(encoded)) < reserve {
			return nil, fmt.Errorf("less than %d MiB of its disk would stay free", reserve>>20)
		}
	}
	start := s.fileBytes
	s.fileBytes += int64(len(encoded))
	_, err = s.file.WriteAt(encoded, start)
	return io.NewSectionReader(s.file, start, int64(len(encoded))), err
}

// read reuses a buffer for the next bytes of the run, whose length the header has at a position.
func (r *run) read(buffer []byte, lengthAt int) ([]byte, error) {
	length := int(binary.LittleEndian.Uint32(r.header[lengthAt:]))
	buffer = slices.Grow(buffer[:0], length)[:length]
	_, err := io.ReadFull(r.reader, buffer)
	return buffer, err
}

// advance puts a run among the others, unless it has ended.
func (s *Sorter) advance(r *run) error {
	_, err := io.ReadFull(r.reader, r.header[:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err == nil {
		r.key, err = r.read(r.key, 8)
	}
	if err != nil {
		return err
	}
	at, _ := slices.BinarySearchFunc(s.runs, r, func(a, b *run) int { return bytes.Compare(b.key, a.key) })
	s.runs = slices.Insert(s.runs, at, r)
	return nil
}

// IsDone reports whether Next has returned every key.
func (s *Sorter) IsDone() bool { return len(s.runs) == 0 }

// NextKey returns the key that Next will return, which overwrites it. The sort must not be done.
func (s *Sorter) NextKey() []byte { return s.runs[len(s.runs)-1].key }

// Next returns the record of the next key, which is valid until the following call. The sort must not be done. An error matches
// [ErrTemporaryFile].
func (s *Sorter) Next() (Record, error) {
	s.current.Key = append(s.current.Key[:0], s.NextKey()...)
	for isFirst := true; !s.IsDone() && bytes.Equal(s.NextKey(), s.current.Key); isFirst = false {
		r := s.runs[len(s.runs)-1]
		s.runs = s.runs[:len(s.runs)-1]
		number := int64(binary.LittleEndian.Uint64(r.header[:]))
		if !isFirst {
			number = s.Combine(s.current.Number, number)
		}
		value, err := r.read(s.current.Value, 8+4)
		if err == nil {
			err = s.advance(r)
		}
		if err != nil {
			return Record{}, s.fileError(err)
		}
		s.current.Number = number
		s.current.Value = value
	}
	return s.current, nil
}

// Close frees the temporary file.
func (s *Sorter) Close() {
	if s.file != nil {
		_ = s.file.Close() // nothing needs its content
	}
}
