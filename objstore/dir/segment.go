package dir

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

// A segment is a file of a journal. It is filled with zeros before it gets its name, so that writing a record changes no metadata.
// A record begins at a block, so that writing it never rewrites another. It is big-endian:
//
//	+---------+-------+----------+-----------+-----------+-----------+------+------+---------------+
//	| CRC-32C | nonce | position | time (ns) | data size | name size | name | data | zeros up to a |
//	| u32     | u64   | i64      | i64       | u32       | u16       |      |      | whole block   |
//	+---------+-------+----------+-----------+-----------+-----------+------+------+---------------+
//	0         4       12         20          28          32          34
//
// The CRC covers the rest, up to the end of the data. The nonce is random and is also in the segment's name, so the bytes of an object
// cannot pass for a record. A deleted record is overwritten with erasedByte.
const (
	recordHeaderBytes = 34
	maxRecordBytes    = (recordHeaderBytes + objstore.MaxKeyElement + journalhint.MaxObjectBytes + block - 1) / block * block
	erasedByte        = 0xff
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segment is what a process knows of one. Positions count the bytes of all segments of the journal.
type segment struct {
	base  int64 // the position of its first byte
	nonce uint64

	size       int64 // known only to the journal's owner
	next       int64 // the position after its last known record
	records    int   // that are not deleted
	isComplete bool  // it was read to its end when it could get no more records
}

func (g *segment) name() string { return fmt.Sprintf("%s%d-%016x", journalPrefix, g.base, g.nonce) }

// parseSegment returns nil for the name of any other file.
func parseSegment(name string) *segment {
	rest, isOfJournal := strings.CutPrefix(name, journalPrefix)
	if !isOfJournal {
		return nil
	}
	baseText, nonceText, _ := strings.Cut(rest, "-")
	base, baseErr := strconv.ParseInt(baseText, 10, 63)
	nonce, nonceErr := strconv.ParseUint(nonceText, 16, 64)
	g := &segment{base: base, nonce: nonce, next: base}
	if baseErr != nil || nonceErr != nil || g.name() != name {
		return nil
	}
	return g
}

// record locates an object in a segment. It never changes.
type record struct {
	name     string
	in       *segment
	position int64
	size     int // of the object
	unixNano int64
}

// recordBytes is the space that the record of an object takes.
func recordBytes(name string, size int) int {
	return (recordHeaderBytes + len(name) + size + block - 1) / block * block
}

func (r *record) bytes() int    { return recordBytes(r.name, r.size) }
func (r *record) end() int64    { return r.position + int64(r.bytes()) }
func (r *record) offset() int64 { return r.position - r.in.base }

// encode fills b, which has the record's length.
func (r *record) encode(b, data []byte) {
	binary.BigEndian.PutUint64(b[4:], r.in.nonce)
	binary.BigEndian.PutUint64(b[12:], uint64(r.position))
	binary.BigEndian.PutUint64(b[20:], uint64(r.unixNano))
	binary.BigEndian.PutUint32(b[28:], uint32(len(data)))
	binary.BigEndian.PutUint16(b[32:], uint16(len(r.name)))
	used := recordHeaderBytes + copy(b[recordHeaderBytes:], r.name)
	used += copy(b[used:], data)
	clear(b[used:])
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:used], castagnoli))
}

// usedBytes returns the length, without padding, of the record whose header begins b. It is 0 if that is no header for a position.
func (g *segment) usedBytes(b []byte, position int64) int {
	if len(b) < recordHeaderBytes || binary.BigEndian.Uint64(b[4:]) != g.nonce || binary.BigEndian.Uint64(b[12:]) != uint64(position) {
		return 0
	}
	size, nameSize := binary.BigEndian.Uint32(b[28:]), binary.BigEndian.Uint16(b[32:])
	if size > journalhint.MaxObjectBytes || nameSize > objstore.MaxKeyElement {
		return 0
	}
	return recordHeaderBytes + int(nameSize) + int(size)
}

// decode returns the record that begins b, and its object, which is a part of b. The record is nil if it is incomplete, erased or damaged.
func (g *segment) decode(b []byte, position int64) (*record, []byte) {
	used := g.usedBytes(b, position)
	if used == 0 || used > len(b) || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:used], castagnoli) {
		return nil, nil
	}
	nameEnd := recordHeaderBytes + int(binary.BigEndian.Uint16(b[32:]))
	return &record{
		name: string(b[recordHeaderBytes:nameEnd]), in: g, position: position, size: used - nameEnd,
		unixNano: int64(binary.BigEndian.Uint64(b[20:])),
	}, b[nameEnd:used]
}

// hasNews reports whether anything was written after the last known record.
func (g *segment) hasNews(file io.ReaderAt) (bool, error) {
	var header, zeros [recordHeaderBytes]byte
	_, err := file.ReadAt(header[:], g.next-g.base)
	return header != zeros, ignoreEOF(err)
}

// readNew returns the valid records after the last known one. It reads on past anything else, since that may be damage or a deleted
// record, and is then not the end.
func (g *segment) readNew(file io.ReaderAt) ([]*record, error) {
	records, hasGap, err := g.readUpTo(file, g.base+maxSegmentBytes)
	if err != nil || !hasGap {
		return records, err
	}
	// The gap may have been a record that was still being written. It was complete before a later one began.
	records, _, err = g.readUpTo(file, records[len(records)-1].end())
	return records, err
}

func (g *segment) readUpTo(file io.ReaderAt, limit int64) (records []*record, hasGap bool, _ error) {
	reader := bufio.NewReaderSize(io.NewSectionReader(file, g.next-g.base, limit-g.next), maxRecordBytes)
	expected := g.next
	for position := g.next; position < limit; {
		b, err := reader.Peek(recordHeaderBytes)
		if err == nil {
			b, err = reader.Peek(g.usedBytes(b, position))
		}
		if ignoreEOF(err) != nil {
			return nil, false, err
		}
		step := block
		if r, _ := g.decode(b, position); r != nil {
			records = append(records, r)
			hasGap = hasGap || position != expected
			step, expected = r.bytes(), r.end()
		}
		if _, err := reader.Discard(step); err != nil {
			return records, hasGap, ignoreEOF(err)
		}
		position += int64(step)
	}
	return records, hasGap, nil
}

// read returns the record's object. The error is [fs.ErrNotExist] if the record is erased or damaged.
func (r *record) read(file io.ReaderAt) ([]byte, error) {
	b := make([]byte, recordHeaderBytes+len(r.name)+r.size)
	if _, err := file.ReadAt(b, r.offset()); ignoreEOF(err) != nil {
		return nil, err
	}
	found, data := r.in.decode(b, r.position)
	if found == nil {
		return nil, fs.ErrNotExist
	}
	return data, nil
}

// isErased looks only at the record's header.
func (r *record) isErased(file io.ReaderAt) (bool, error) {
	var header [recordHeaderBytes]byte
	_, err := file.ReadAt(header[:], r.offset())
	return r.in.usedBytes(header[:], r.position) == 0, ignoreEOF(err)
}

// eraseRecords overwrites some records of a segment, which are in the order of their positions.
func eraseRecords(file vfs.File, records []*record) error {
	var filler []byte
	for len(records) > 0 {
		first, count := records[0], 1
		for count < len(records) && records[count].position == records[count-1].end() && records[count].end()-first.position <= stageBytes {
			count++
		}
		size := int(records[count-1].end() - first.position)
		if size > len(filler) {
			filler = vfs.AlignedBuffer(size)
			for i := range filler {
				filler[i] = erasedByte
			}
		}
		if _, err := file.WriteAt(filler[:size], first.offset()); err != nil {
			return err
		}
		records = records[count:]
	}
	return nil
}

// openSynced opens a file whose writes of whole blocks are durable when they return.
func openSynced(fsys vfs.FS, name string) (vfs.File, error) {
	if opener, ok := fsys.(vfs.SyncedOpener); ok {
		file, _, err := opener.OpenSynced(name)
		if !errors.Is(err, errors.ErrUnsupported) {
			return file, err
		}
	}
	file, err := fsys.Open(name, vfs.ReadWrite)
	if err != nil {
		return nil, err
	}
	return syncingFile{file}, nil
}

// syncingFile syncs after each write.
type syncingFile struct{ vfs.File }

func (f syncingFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	if err != nil {
		return n, err
	}
	return n, f.Sync()
}

func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// A record shows itself as the file that it stands for.
var (
	_ fs.DirEntry = (*record)(nil)
	_ fs.FileInfo = (*record)(nil)
)

func (r *record) Name() string               { return r.name }
func (r *record) Size() int64                { return int64(r.size) }
func (r *record) ModTime() time.Time         { return time.Unix(0, r.unixNano) }
func (r *record) Info() (fs.FileInfo, error) { return r, nil }
func (*record) IsDir() bool                  { return false }
func (*record) Type() fs.FileMode            { return 0 }
func (*record) Mode() fs.FileMode            { return 0 }
func (*record) Sys() any                     { return nil }

// recordReader reads the object of a record, which is in memory.
type recordReader struct{ *bytes.Reader }

func (recordReader) Close() error { return nil }
