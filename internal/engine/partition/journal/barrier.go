package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/vfs"
)

// Entries are replayed by byte position, which is wrong once a segment has been truncated or compacted. A barrier is a file
// in the partition's directory that voids the partition's entries up to a point. It is outside the journal so that it can be
// written when the journal is full or has failed. Big-endian:
//
//	0            8         12                 20                28        36       40
//	┌────────────┬─────────┬──────────────────┬─────────────────┬─────────┬────────┐
//	│ "TMBARRIE" │ version │ first generation │ last generation │ entries │ CRC-32C│
//	└────────────┴─────────┴──────────────────┴─────────────────┴─────────┴────────┘
//
// Void are the partition's entries of the generations from the first up to the last, and of the last only that many. Entries are
// counted because a set-aside file renumbers rounds. Each journal draws its first generation at random, so a barrier does not
// apply to a later journal.
const (
	barrierMagic   = "TMBARRIE"
	barrierVersion = 1
	barrierSize    = 40
)

// BarrierFile is the name of the barrier in a partition's directory.
const BarrierFile = "tidemark.journal-barrier"

// Barrier is a point in one partition's entries. The zero value is before all of them.
type Barrier struct{ first, generation, entries uint64 }

// next returns the point after one more entry, of the given generation.
func (b Barrier) next(generation uint64) Barrier {
	if b.generation != generation {
		b.generation, b.entries = generation, 0
	}
	b.entries++
	return b
}

// voids reports whether the entry that ends at the given point is before the barrier.
func (b Barrier) voids(entry Barrier) bool {
	if entry.generation == b.generation {
		return entry.entries <= b.entries
	}
	return b.first <= entry.generation && entry.generation < b.generation
}

// Write durably stores the barrier in the partition's directory. The records of the entries before it must be durable in the
// partition's own files.
func (b Barrier) Write(fsys vfs.FS, dir string) error {
	data := binary.BigEndian.AppendUint32([]byte(barrierMagic), barrierVersion)
	for _, n := range []uint64{b.first, b.generation, b.entries} {
		data = binary.BigEndian.AppendUint64(data, n)
	}
	data = binary.BigEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
	return vfs.WriteFileAtomic(fsys, path.Join(dir, BarrierFile), data)
}

func readBarrier(fsys vfs.FS, dir string) (Barrier, error) {
	name := path.Join(dir, BarrierFile)
	data, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return Barrier{}, nil
	}
	if err != nil {
		return Barrier{}, err
	}
	be := binary.BigEndian
	if len(data) >= 12 && string(data[:8]) == barrierMagic && be.Uint32(data[8:]) != barrierVersion {
		return Barrier{}, &VersionError{File: name, Found: be.Uint32(data[8:]), Known: barrierVersion}
	}
	if len(data) != barrierSize || be.Uint32(data[36:]) != crc32.Checksum(data[:36], castagnoli) {
		return Barrier{}, fmt.Errorf("%s is corrupt: wrong length or checksum", name)
	}
	return Barrier{be.Uint64(data[12:]), be.Uint64(data[20:]), be.Uint64(data[28:])}, nil
}

// dropVoid removes the entries that are before the partition's barrier.
func (t *target) dropVoid(fsys vfs.FS) error {
	b, err := readBarrier(fsys, path.Dir(t.file))
	t.pieces = slices.DeleteFunc(t.pieces, func(e located) bool { return b.voids(e.point) })
	return err
}

// lastEntries tracks the last entry of each partition in the journal.
type lastEntries struct {
	mu    sync.Mutex
	first uint64 // the journal's first generation
	of    map[Key]Barrier
}

// add counts the entries of a round before it is written: a failed write may still reach the disk.
func (l *lastEntries) add(entries []byte, generation uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := range decodeEntries(entries) { //nolint:errcheck // this process has just encoded them
		l.of[e.Key] = l.of[e.Key].next(generation)
	}
}

// forgetBelow drops the partitions whose entries have all been overwritten.
func (l *lastEntries) forgetBelow(generation uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.of, func(_ Key, b Barrier) bool { return b.generation < generation })
}

// Barrier returns the point after the partition's entries so far, and false if the journal holds none. Any goroutine may call it.
func (w *Writer) Barrier(k Key) (Barrier, bool) {
	w.last.mu.Lock()
	defer w.last.mu.Unlock()
	b, found := w.last.of[k]
	b.first = w.last.first
	return b, found
}
