package dir

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// Each segment that is filled has a successor of twice its size, so that a short-lived or quiet writer fills few blocks with zeros.
	minSegmentBytes, maxSegmentBytes = 64 << 10, 4 << 20
	// maxJournalBytes bounds the segments of a journal. Beyond that, objects are files until earlier ones are deleted.
	maxJournalBytes = 256 << 20
	// maxRecordsAtClose is how many records a store that closes turns into files. A WAL that was closed cleanly has fewer.
	maxRecordsAtClose = 16
)

// emptySegment is never written, so it takes no memory.
var emptySegment [maxSegmentBytes]byte

// owner is the state of the store that appends to a journal.
type owner struct {
	writer *journalhint.Writer
	// files has every name in the folder that may be a file. Only the owner adds one without sealing the journal.
	files map[string]bool

	active   *segment // nil if the next record needs a new one
	file     vfs.File // of active
	nextBase int64
	buffer   []byte
}

// begin makes the store the journal's owner, unless the folder has or had another. The first object is a file: a WAL keeps it for good,
// and it would keep its segment.
func (j *journal) begin(writer *journalhint.Writer, first string) (isOwner bool, _ error) {
	s := j.store
	if isSealed, err := j.has(sealName); isSealed || err != nil {
		return false, err
	}
	if err := j.create(openName, vfs.CreateNew); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return false, nil
		}
		return false, err
	}
	// Whoever has missed openName has made the seal before, and the first record will find that. A process of an earlier release makes
	// no seal, but none runs any more, so the listing has its fences.
	entries, err := s.fs.List(j.dir)
	if err != nil {
		return false, err
	}
	files := map[string]bool{first: true}
	for _, e := range entries {
		if parseSegment(e.Name()) != nil {
			return false, nil
		}
		files[e.Name()] = true
	}
	j.reset()
	j.owner = &owner{writer: writer, files: files}
	writer.IsJournaled.Store(true)
	return true, nil
}

// create makes an empty file, and the folder if that is missing.
func (j *journal) create(name string, mode vfs.Mode) error {
	for range maxRaces {
		file, err := j.store.fs.Open(j.file(name), mode)
		if err == nil {
			return file.Close()
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := j.store.checkPresent(); err != nil {
			return err
		}
		if err := j.store.fs.MkdirAll(j.dir); ignoreMissing(err) != nil {
			return err
		}
	}
	return errors.New("the folder of a journal is removed again and again")
}

// isOpen reports whether nobody has sealed the journal. The seal goes with the folder's last object, but openName has gone by then.
func (j *journal) isOpen() (bool, error) {
	if isSealed, err := j.has(sealName); isSealed || err != nil {
		return false, err
	}
	return j.has(openName)
}

// putAsOwner is [Store.admit] for the owner's writer. If the store is no longer the owner afterwards, the results mean nothing.
func (j *journal) putAsOwner(ctx context.Context, op objstore.Op, name string, data []byte) (isStored bool, _ error) {
	o := j.owner
	if op != objstore.OpPut && j.records[name] != nil {
		isOpen, err := j.isOpen()
		if err != nil || isOpen {
			return false, cmp.Or(err, fs.ErrExist)
		}
		j.resign() // whoever has sealed the journal may have deleted the record
		return false, nil
	}
	isRecord := op == objstore.OpPutIfAbsent && len(data) <= journalhint.MaxObjectBytes && !o.files[name]
	if isRecord {
		isRecord = j.makeSpace(ctx, recordBytes(name, len(data)))
		o.writer.IsJournaled.Store(isRecord)
	}
	if !isRecord {
		o.files[name] = true
		return false, nil
	}
	if !j.append(name, data) {
		j.unconfirmed = name
		j.resign()
		return false, nil
	}
	return true, nil
}

// append writes a record, and then looks for the seal. So either it sees the seal, or whoever makes the seal sees the record.
func (j *journal) append(name string, data []byte) (isConfirmed bool) {
	o := j.owner
	r := &record{name: name, in: o.active, position: o.active.next, size: len(data), unixNano: time.Now().UnixNano()}
	if len(o.buffer) < r.bytes() {
		o.buffer = vfs.AlignedBuffer(min(2*r.bytes(), maxRecordBytes))
	}
	encoded := o.buffer[:r.bytes()]
	r.encode(encoded, data)
	if _, err := o.file.WriteAt(encoded, r.offset()); err != nil {
		return false
	}
	if isOpen, _ := j.isOpen(); !isOpen { // the put of the file reports a failure that lasts
		return false
	}
	j.add(r)
	j.limit = r.end()
	return true
}

// makeSpace reports whether the active segment has so many bytes left, or a new one could be made.
func (j *journal) makeSpace(ctx context.Context, bytes int) bool {
	const leastRecords = 4
	o := j.owner
	size := int64(max(minSegmentBytes, leastRecords*bytes))
	if g := o.active; g != nil {
		if g.next+int64(bytes) <= g.base+g.size {
			return true
		}
		size = min(max(size, 2*g.size), maxSegmentBytes)
	}
	o.closeSegment()
	total := size
	for _, g := range j.segments {
		total += g.size
	}
	if total > maxJournalBytes {
		return false
	}
	var nonce [8]byte
	_, _ = rand.Read(nonce[:]) // it never fails
	g := &segment{base: o.nextBase, nonce: binary.BigEndian.Uint64(nonce[:]), size: size, next: o.nextBase}
	o.nextBase += size
	err := j.store.putFile(ctx, objstore.OpPut, j.folder+g.name(), emptySegment[:size])
	if err == nil {
		o.file, err = openSynced(j.store.fs, j.file(g.name()))
	}
	if err != nil { // a file may still fit on a disk that is nearly full
		if ignoreMissing(j.store.fs.Remove(j.file(g.name()))) != nil {
			j.segments = append(j.segments, g) // the next delete tries again
		}
		return false
	}
	o.active = g
	j.segments = append(j.segments, g)
	return true
}

func (o *owner) closeSegment() {
	if o.active != nil {
		_ = o.file.Close() // each write was synced
	}
	o.active, o.file = nil, nil
}

// resign makes the store one that only reads and seals the journal.
func (j *journal) resign() {
	if j.owner == nil {
		return
	}
	j.owner.closeSegment()
	j.owner.writer.IsJournaled.Store(false)
	j.owner = nil
}

// closeJournals replaces the store's own journals by files, if they are short. One that stays loses nothing.
func (s *Store) closeJournals() {
	s.mu.Lock()
	journals := slices.Collect(maps.Values(s.mu.journals))
	s.mu.Unlock()
	for _, j := range journals {
		j.close()
	}
}

func (j *journal) close() {
	const patience = time.Second // for a call in progress, which may hang with its disk
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if j.erasing.take(ctx) != nil {
		return
	}
	defer j.erasing.release()
	if j.turn.take(ctx) != nil {
		return
	}
	defer j.turn.release()
	if j.owner == nil {
		return
	}
	j.resign()
	if isOpen, _ := j.isOpen(); isOpen && len(j.records) <= maxRecordsAtClose {
		_ = j.replaceByFiles()
	}
}

// replaceByFiles removes the journal. To a process that has sealed it and deleted its objects meanwhile, the files are late puts.
func (j *journal) replaceByFiles() error {
	s := j.store
	for _, name := range slices.Sorted(maps.Keys(j.records)) {
		data, err := j.readRecord(j.records[name])
		if err == nil {
			err = s.putFile(context.Background(), objstore.OpPutIfAbsent, j.folder+name, data)
		}
		if err != nil && !errors.Is(err, objstore.ErrExists) {
			return err
		}
	}
	for _, g := range j.segments {
		if err := s.fs.Remove(j.file(g.name())); ignoreMissing(err) != nil {
			return err
		}
	}
	j.reset()
	return errors.Join(s.fs.Remove(j.file(openName)), s.syncDir(j.dir))
}
