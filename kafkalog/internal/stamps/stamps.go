// Package stamps stores the commit stamps of a log in `.stampindex` files. A file holds the entries from the offset in its name up
// to the next file's. The format has no checksum that could expose a torn append, so files are replaced atomically, and are kept
// short to make that cheap. They are independent of segments, which compaction merges. Big-endian:
//
//	+------------------+--------------------+-------------------+--------------+----
//	| int16 version: 0 | int64 first offset | int64 last offset | uint64 stamp | more entries, in any order
//	+------------------+--------------------+-------------------+--------------+----
//	0                  2                    10                  18             26
package stamps

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logerr"
	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// Suffix ends the name of a stamp file.
const Suffix = ".stampindex"

const headerSize, entrySize = 2, 24

// fileEntries is the number of entries after which a new file begins.
const fileEntries = 2048

// Entry is the stamp of the offsets from First to Last, both included.
type Entry struct {
	First, Last int64
	Stamp       uint64
}

// Store is the stamp files of one directory, held in memory too. The caller serialises its use, and loads it again after an error.
type Store struct {
	fs    vfs.FS
	dir   string
	files []file // by rising base
}

type file struct {
	base    int64
	entries []Entry // by rising offset
}

// Load reads the stamp files of a directory.
func Load(fsys vfs.FS, dir string) (*Store, error) {
	listed, err := fsys.List(dir)
	if err != nil {
		return nil, &logerr.IOError{Op: "list", Path: dir, Err: err}
	}
	s := &Store{fs: fsys, dir: dir}
	for _, e := range listed {
		base, ok := logfile.ParseOffset(e.Name())
		if !ok || e.Name() != logfile.Name(base, Suffix) {
			continue
		}
		data, err := logfile.Read(fsys, s.path(base))
		if err != nil {
			return nil, err
		}
		entries, err := decode(s.path(base), data)
		if err != nil {
			return nil, err
		}
		s.files = append(s.files, file{base, entries})
	}
	return s, nil
}

func (s *Store) path(base int64) string { return logfile.Path(s.dir, base, Suffix) }

func decode(name string, data []byte) ([]Entry, error) {
	be := binary.BigEndian
	corrupt := func(reason string) error { return &logerr.CorruptionError{Path: name, Reason: reason} }
	switch {
	case len(data) == 0:
		return nil, nil
	case len(data)%entrySize == 0:
		return nil, corrupt("the format version is missing")
	case len(data) >= headerSize && be.Uint16(data) != 0:
		return nil, &logerr.UnsupportedVersionError{Artifact: "stamp index", Path: name, Found: int64(be.Uint16(data))}
	case len(data)%entrySize != headerSize:
		return nil, corrupt("the file ends inside an entry")
	}
	var entries []Entry
	for b := range slices.Chunk(data[headerSize:], entrySize) {
		entries = append(entries, Entry{int64(be.Uint64(b)), int64(be.Uint64(b[8:])), be.Uint64(b[16:])})
	}
	slices.SortFunc(entries, byOffset)
	entries = slices.Compact(entries)
	for i, e := range entries {
		if e.First < 0 || e.Last < e.First || (i > 0 && e.First <= entries[i-1].Last) {
			return nil, corrupt(fmt.Sprintf("offsets %d to %d are inverted or stamped twice", e.First, e.Last))
		}
	}
	return entries, nil
}

func byOffset(a, b Entry) int { return cmp.Compare(a.First, b.First) }

// store replaces a file atomically, or removes it if there are no entries.
func (s *Store) store(base int64, entries []Entry) error {
	if len(entries) == 0 {
		if err := errors.Join(s.fs.Remove(s.path(base)), s.fs.SyncDir(s.dir)); err != nil {
			return &logerr.IOError{Op: "remove", Path: s.path(base), Err: err}
		}
		return nil
	}
	data := make([]byte, headerSize, headerSize+len(entries)*entrySize)
	for _, e := range entries {
		for _, n := range []uint64{uint64(e.First), uint64(e.Last), e.Stamp} {
			data = binary.BigEndian.AppendUint64(data, n)
		}
	}
	return logfile.Replace(s.fs, s.path(base), data)
}

// fileOf returns the index of the file for an offset, or -1.
func (s *Store) fileOf(offset int64) int {
	return sort.Search(len(s.files), func(i int) bool { return s.files[i].base > offset }) - 1
}

// search returns the index of the first entry that ends at or above the offset.
func (f *file) search(offset int64) int {
	return sort.Search(len(f.entries), func(i int) bool { return f.entries[i].Last >= offset })
}

// Put durably adds entries, given by rising offset. Each replaces an entry that it overlaps.
func (s *Store) Put(entries []Entry) error {
	for len(entries) > 0 {
		first := entries[0].First
		i := s.fileOf(first)
		if i < 0 || (len(s.files[i].entries) >= fileEntries && s.files[i].search(first) == len(s.files[i].entries)) {
			i++
			s.files = slices.Insert(s.files, i, file{base: first})
		}
		f := &s.files[i]
		for ; len(entries) > 0 && s.fileOf(entries[0].First) == i; entries = entries[1:] {
			from := f.search(entries[0].First)
			to := from
			for to < len(f.entries) && f.entries[to].First <= entries[0].Last {
				to++
			}
			f.entries = slices.Replace(f.entries, from, to, entries[0])
		}
		if err := s.store(f.base, f.entries); err != nil {
			return err
		}
	}
	return nil
}

// RemoveIf durably removes the entries that match.
func (s *Store) RemoveIf(match func(Entry) bool) error {
	for i := len(s.files) - 1; i >= 0; i-- {
		f := &s.files[i]
		if !slices.ContainsFunc(f.entries, match) {
			continue
		}
		f.entries = slices.DeleteFunc(f.entries, match)
		if err := s.store(f.base, f.entries); err != nil {
			return err
		}
		if len(f.entries) == 0 {
			s.files = slices.Delete(s.files, i, i+1)
		}
	}
	return nil
}

// Lookup returns the stamp that covers the offset.
func (s *Store) Lookup(offset int64) (uint64, bool) {
	// After a truncation an entry may reach beyond the base of the next file.
	for i := s.fileOf(offset); i >= 0; i-- {
		f := &s.files[i]
		j := f.search(offset)
		if j < len(f.entries) && f.entries[j].First <= offset {
			return f.entries[j].Stamp, true
		}
		if j > 0 {
			break
		}
	}
	return 0, false
}

// Max returns the highest stamp, or 0.
func (s *Store) Max() (highest uint64) {
	for _, f := range s.files {
		for _, e := range f.entries {
			highest = max(highest, e.Stamp)
		}
	}
	return highest
}
