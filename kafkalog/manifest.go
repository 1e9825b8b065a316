package kafkalog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math"
	"path"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/kafka/logfile"
	"github.com/tidemark-io/tidemark/vfs"
)

// The manifest says what a log has synced, and vouches for what Kafka's files leave without a checksum. Big-endian:
//
//	0            8            12      16         20                                       length - 4
//	+------------+------------+-------+----------+------------------+--------------------------+---------+
//	| "TMSYNCED" | version: 1 | flags | epochs n | n leader epochs  | segments, by rising base | CRC-32C |
//	+------------+------------+-------+----------+------------------+--------------------------+---------+
//	                                               int32 epoch, int64 start
//
// Flag 1 says that there is a log start file. The leader epochs are among those of the epoch file. A segment, see [syncedSegment]:
//
//	0        8       16      24       28                  32        40            48
//	+--------+-------+-------+--------+-------------------+---------+-------------+
//	| base   | bytes | next  | aborts | CRC-32C of aborts | largest | largestNext |
//	+--------+-------+-------+--------+-------------------+---------+-------------+
//
// Whatever it says is true after any crash. A segment is listed only when it, and all below it, are durable. It is taken off the
// list, durably, before it is removed, shortened or replaced. So the manifest may say too little, and may be deleted.
//
// It is named like a deleted file because Apache Kafka and earlier releases, which would not keep it true, remove those.
const (
	manifestFile      = "tidemark.synced" + logfile.DeletedSuffix
	manifestMagic     = "TMSYNCED"
	manifestVersion   = 1
	manifestHeader    = 20
	manifestEpochSize = 12
	manifestEntrySize = 48
	manifestHasStart  = 1
)

// syncedSegment is the durable part of a segment. Appends may have made it longer since.
type syncedSegment struct {
	bytes     int64  // of whole batches
	next      int64  // the offset after the last of them; 0 if that is not known
	aborts    int    // entries of the transaction index
	abortsCRC uint32 // of those

	largest     int64 // timestamp, by which retention deletes
	largestNext int64 // the offset after the first batch with that timestamp; 0 if there is none, or it is not known
}

// manifest is the content of the file.
type manifest struct {
	segments map[int64]syncedSegment // by base offset
	epochs   []EpochEntry            // never changed in place
	hasStart bool
}

// end returns the offset below which everything is durable.
func (m *manifest) end() (end int64) {
	for base, s := range m.segments {
		end = max(end, base, s.next)
	}
	return end
}

func (m *manifest) encode() []byte {
	be := binary.BigEndian
	var flags uint32
	if m.hasStart {
		flags = manifestHasStart
	}
	data := be.AppendUint32(be.AppendUint32([]byte(manifestMagic), manifestVersion), flags)
	data = be.AppendUint32(data, uint32(len(m.epochs)))
	for _, e := range m.epochs {
		data = be.AppendUint64(be.AppendUint32(data, uint32(e.Epoch)), uint64(e.Start))
	}
	for _, base := range slices.Sorted(maps.Keys(m.segments)) {
		s := m.segments[base]
		for _, n := range []int64{base, s.bytes, s.next} {
			data = be.AppendUint64(data, uint64(n))
		}
		data = be.AppendUint32(be.AppendUint32(data, uint32(s.aborts)), s.abortsCRC)
		data = be.AppendUint64(be.AppendUint64(data, uint64(s.largest)), uint64(s.largestNext))
	}
	return be.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// readManifest returns an empty manifest if there is none, and with every error.
func readManifest(fsys vfs.FS, dir string, names []string) (manifest, error) {
	m := manifest{segments: map[int64]syncedSegment{}}
	if !hasName(names, manifestFile) {
		return m, nil
	}
	name := path.Join(dir, manifestFile)
	data, err := logfile.Read(fsys, name)
	if err != nil {
		return m, err
	}
	be, end := binary.BigEndian, len(data)-4
	if end < manifestHeader || string(data[:8]) != manifestMagic || be.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) {
		return m, &CorruptionError{Path: name, Reason: "wrong length or checksum"}
	}
	if version := be.Uint32(data[8:]); version != manifestVersion {
		return m, &UnsupportedVersionError{Artifact: "manifest", Path: name, Position: 8, Found: int64(version), Supported: manifestVersion}
	}
	m.hasStart = be.Uint32(data[12:])&manifestHasStart != 0
	e := data[manifestHeader:end]
	for range min(int64(be.Uint32(data[16:])), int64(len(e)/manifestEpochSize)) {
		m.epochs = append(m.epochs, EpochEntry{Epoch: int32(be.Uint32(e)), Start: int64(be.Uint64(e[4:]))})
		e = e[manifestEpochSize:]
	}
	for ; len(e) >= manifestEntrySize; e = e[manifestEntrySize:] {
		m.segments[int64(be.Uint64(e))] = syncedSegment{
			bytes: int64(be.Uint64(e[8:])), next: int64(be.Uint64(e[16:])), aborts: int(be.Uint32(e[24:])), abortsCRC: be.Uint32(e[28:]),
			largest: int64(be.Uint64(e[32:])), largestNext: int64(be.Uint64(e[40:])),
		}
	}
	return m, nil
}

// hasName searches the names of a directory, which are sorted.
func hasName(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}

// missingSegments returns the bases of the listed segments that have no file of records, in rising order.
func (m *manifest) missingSegments(names []string) (missing []int64) {
	for _, base := range slices.Sorted(maps.Keys(m.segments)) {
		if !hasName(names, logfile.Name(base, logfile.LogSuffix)) {
			missing = append(missing, base)
		}
	}
	return missing
}

func missingFile(name string) error {
	return &CorruptionError{Path: name, Reason: "the file was synced, and is missing"}
}

func shortenedFile(name string, size, synced int64) error {
	return &CorruptionError{
		Path: name, Position: size, Reason: "the file has lost synced records",
		Want: fmt.Sprintf("%d bytes or more", synced), Got: fmt.Sprint(size),
	}
}

// firstAbove returns the lowest base above an offset that is listed, or never.
func (m *manifest) firstAbove(offset int64) int64 {
	first := int64(never)
	for base := range m.segments {
		if base > offset {
			first = min(first, base)
		}
	}
	return first
}

// readManifest loads the manifest, and fails if a file that it names is missing.
func (ld *loader) readManifest(names []string) (err error) {
	m := &ld.log.synced
	m.manifest, err = readManifest(ld.env.fs, ld.dir, names)
	if _, corrupt := errors.AsType[*CorruptionError](err); corrupt {
		if err := ld.env.setAside(ld.dir, manifestFile, err); err != nil {
			return err
		}
		return ld.remove(manifestFile)
	}
	if err != nil {
		return err
	}
	if missing := m.missingSegments(names); len(missing) > 0 {
		return missingFile(RecordFile(ld.dir, missing[0]))
	}
	if m.hasStart && !hasName(names, logfile.LogStartFileName) {
		return missingFile(path.Join(ld.dir, logfile.LogStartFileName))
	}
	ld.synced = m.end()
	return nil
}

// settleManifest lists the segments as they were loaded, for the next time that the manifest is written. Transaction indexes that
// it did not know, such as those of an earlier release, are trusted from here on.
func (ld *loader) settleManifest() error {
	m := &ld.log.synced
	m.hasStart = ld.startFound
	for _, s := range ld.segments[:len(ld.segments)-1] {
		entry, err := s.describeSynced(m.segments[s.base])
		if err != nil {
			return err
		}
		m.set(s.base, entry)
	}
	return nil
}

// syncedState is the manifest of an open log. Its lock is a leaf, and is held while the file is written.
type syncedState struct {
	sync.Mutex
	manifest
	unwritten bool // the file says less
	outdated  bool // the file may say more
}

func (m *syncedState) set(base int64, entry syncedSegment) {
	if old, listed := m.segments[base]; !listed || old != entry {
		m.segments[base], m.unwritten = entry, true
	}
}

// listSynced adds durable segments to the manifest, and the empty beginning of another one unless that is nil. It reports whether
// there is a new file, which the next sync of the directory makes durable. A failure only leaves the manifest saying less.
func (l *Log) listSynced(segments []*segment, begun *segment) (isWritten bool, err error) {
	m := &l.synced
	m.Lock()
	defer m.Unlock()
	for _, s := range segments {
		if s.unlisted {
			continue
		}
		entry, err := s.describeSynced(m.segments[s.base])
		if err != nil {
			return false, err
		}
		m.set(s.base, entry)
	}
	if begun != nil && !begun.unlisted {
		m.set(begun.base, syncedSegment{})
	}
	if !m.unwritten || l.fenced.Load() {
		return false, nil
	}
	err = l.writeManifest()
	return err == nil, err
}

// describeSynced returns the entry of a segment that nobody appends to, given its earlier one.
func (s *segment) describeSynced(entry syncedSegment) (_ syncedSegment, err error) {
	if size := s.size.Load(); size != entry.bytes {
		entry = syncedSegment{bytes: size, next: s.recordsEnd}
		if timestamp, offset, known := s.max.get(); known {
			entry.largest, entry.largestNext = timestamp, offset+1
		}
	}
	entry.aborts, entry.abortsCRC, err = s.txns.Checksum(math.MaxInt)
	return entry, err
}

// writeManifest needs the manifest's lock.
func (l *Log) writeManifest() error {
	name := path.Join(l.dir, manifestFile)
	if err := logfile.RenameOver(l.env.fs, name, l.synced.encode()); err != nil {
		_ = l.env.fs.Remove(name + logfile.TempSuffix) // or else the next Open does
		return err
	}
	l.synced.unwritten = false
	return nil
}

// unlist takes segments off the manifest for good, before their files are removed or replaced.
func (l *Log) unlist(segments ...*segment) error {
	return l.reduceManifest(func(m *manifest) {
		for _, s := range segments {
			s.unlisted = true
			delete(m.segments, s.base)
		}
	})
}

// unlistFrom takes what reaches an offset off the manifest, before the log is truncated there.
func (l *Log) unlistFrom(offset int64) error {
	v := l.view.Load()
	return l.reduceManifest(func(m *manifest) {
		for _, s := range v.segments[v.find(offset):] {
			if next := m.segments[s.base].next; next == 0 || next > offset {
				delete(m.segments, s.base)
			}
		}
	})
}

// reduceManifest durably removes from the manifest what is about to become false. If it cannot be written, as on a full disk, it
// is deleted, which needs no space.
func (l *Log) reduceManifest(remove func(*manifest)) error {
	m := &l.synced
	m.Lock()
	defer m.Unlock()
	listed, hadStart := len(m.segments)+len(m.epochs), m.hasStart
	remove(&m.manifest)
	m.outdated = m.outdated || len(m.segments)+len(m.epochs) < listed || m.hasStart != hadStart
	if !m.outdated {
		return nil
	}
	m.unwritten = true
	err := l.writeManifest()
	if vfs.IsNoSpace(err) || passing(err) { // some file systems report a full disk only at the sync
		name := path.Join(l.dir, manifestFile)
		if err = l.env.fs.Remove(name); errors.Is(err, fs.ErrNotExist) {
			err = nil
		} else if err != nil {
			err = &IOError{Op: "remove", Path: name, Err: err}
		}
	}
	if err == nil {
		err = l.syncDir()
	}
	m.outdated = err != nil
	return err
}

// listEpochs notes the leader epochs that have records, for the next time that the manifest is written. Their file is durable, and
// the writer's lock is held.
func (l *Log) listEpochs() {
	if l.epochs.unwritten {
		return
	}
	m, epochs := &l.synced, cutEpochsFrom(l.epochs.entries(), l.end.Load())
	m.Lock()
	defer m.Unlock()
	if !slices.Equal(epochs, m.epochs) {
		m.epochs, m.unwritten = epochs, true
	}
}

// unlistEpochs takes the leader epochs off the manifest that their file is about to lose.
func (l *Log) unlistEpochs(next []EpochEntry) error {
	return l.reduceManifest(func(m *manifest) { m.epochs = m.epochsAmong(next) })
}

// epochsAmong returns the listed leader epochs that are among some entries.
func (m *manifest) epochsAmong(entries []EpochEntry) (found []EpochEntry) {
	for _, e := range m.epochs {
		i, ok := slices.BinarySearchFunc(entries, e, func(a, b EpochEntry) int { return cmp.Compare(a.Epoch, b.Epoch) })
		if ok && entries[i] == e {
			found = append(found, e)
		}
	}
	return found
}

// checkEpochs fails if the entries of an epoch file lack one that was synced. Followers truncate by them.
func (m *manifest) checkEpochs(name string, entries []EpochEntry) error {
	if len(m.epochsAmong(entries)) == len(m.epochs) {
		return nil
	}
	return &CorruptionError{Path: name, Reason: "it is not what was synced"}
}

// writeStart replaces the log start file durably, and notes in the manifest that there is one.
func (l *Log) writeStart(offset int64) error {
	if err := writeLogStart(l.env.fs, l.dir, offset); err != nil {
		return err
	}
	l.synced.Lock()
	defer l.synced.Unlock()
	if !l.synced.hasStart {
		l.synced.hasStart, l.synced.unwritten = true, true
	}
	return nil
}

// removeStart deletes the log start file durably.
func (l *Log) removeStart() error {
	if err := l.reduceManifest(func(m *manifest) { m.hasStart = false }); err != nil {
		return err
	}
	return removeLogStart(l.env.fs, l.dir)
}

// listOnClose writes the manifest of a log that is durable as a whole. A young log in a data directory has none unless it has aborted
// a transaction: to create thousands of files would take most of the time of a stop. The writer's lock is held.
func (l *Log) listOnClose() error {
	active := l.view.Load().active()
	hasAborts, err := active.txns.Exists()
	if err != nil || (l.isYoung() && l.env.locks.inDataDir(l.dir) && !hasAborts) {
		return err
	}
	l.listEpochs()
	if isWritten, err := l.listSynced([]*segment{active}, nil); !isWritten {
		return err
	}
	return l.syncDir()
}
