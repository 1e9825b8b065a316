package dir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

// The files of a journal. Those of its records have no dot, so that a release without journals finds unknown keys and refuses the WAL.
const (
	// journalFolder is the name of the folders that may have a journal.
	journalFolder = "wal"
	journalPrefix = "tidemark-journal."
	// openName exists from the journal's beginning. After the seal it is renamed to endPrefix and the position of the journal's end.
	openName  = journalPrefix + "open"
	endPrefix = journalPrefix + "end-"
	sealName  = ".sealed"
)

// maxJournals is how many journals a store remembers before it forgets those of other processes.
const maxJournals = 64

// journal is what a store knows of the journal in one folder, which need not have any. A record in it is a conditional put that is
// durable, and has no file. docs/developing/protocol.md says why exactly one put of a key succeeds.
//
// The owner, in journalowner.go, writes records. Every process reads them, in journalview.go, and deletes them, in journalerase.go.
// Locks are taken in this order: erasing, turn, Store.mu.
type journal struct {
	store  *Store
	folder string // its key
	dir    string

	erasing lock // held during a delete, so that puts need not wait for its writes
	turn    lock // guards the rest

	owner    *owner     // nil unless this store appends to it
	segments []*segment // in the order of their positions
	records  map[string]*record
	// last is the record with the highest position that was ever found. Only those below the position limit are objects.
	last  *record
	limit int64
	// endName is the file that has fixed the end, once all records below that are known.
	endName string
	// unconfirmed is the name of this store's record whose write has failed or met the seal. Only its file proves it durable.
	unconfirmed string
}

// lock is a mutex whose waiters can give up.
type lock chan struct{}

func (l lock) take(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	default:
	}
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l lock) release() { <-l }

// journalOf returns the journal of a key's folder, and the key's name in it. It is nil for a folder that cannot have one.
func (s *Store) journalOf(key string) (_ *journal, name string) {
	folder, name := path.Split(key)
	if !strings.HasSuffix(folder, "/"+journalFolder+"/") {
		return nil, name
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.mu.journals[folder]; j != nil {
		return j, name
	}
	if len(s.mu.journals) >= maxJournals {
		maps.DeleteFunc(s.mu.journals, func(_ string, j *journal) bool { return j.mayBeForgotten() })
	}
	if s.mu.journals == nil {
		s.mu.journals = map[string]*journal{}
	}
	j := &journal{store: s, folder: folder, dir: s.file(folder), erasing: make(lock, 1), turn: make(lock, 1), records: map[string]*record{}}
	s.mu.journals[folder] = j
	return j, name
}

// mayBeForgotten reports whether all that the store knows of the journal can be read again.
func (j *journal) mayBeForgotten() bool {
	select {
	case j.turn <- struct{}{}:
		defer j.turn.release()
		return j.owner == nil && (j.unconfirmed == "" || len(j.segments) == 0)
	default:
		return false
	}
}

func (j *journal) file(name string) string { return j.dir + "/" + name }

func (j *journal) has(name string) (bool, error) {
	_, err := j.store.fs.Stat(j.file(name))
	if isMissing(err) {
		return false, nil
	}
	return err == nil, err
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// parseEnd returns the position in the name of the file that ends a journal.
func parseEnd(name string) (end int64, isEnd bool) {
	text, hasPrefix := strings.CutPrefix(name, endPrefix)
	if !hasPrefix {
		return 0, false
	}
	end, err := strconv.ParseInt(text, 10, 64)
	return end, err == nil
}

// isJournalMark reports whether a file says in which state a journal is.
func isJournalMark(name string) bool {
	_, isEnd := parseEnd(name)
	return isEnd || name == openName || name == sealName
}

func isJournalFile(name string) bool { return isJournalMark(name) || parseSegment(name) != nil }

// admit precedes every write of a key. It appends the object to the journal if that is this store's and takes it. Otherwise no record
// can get the key from now on, and the caller makes a file. The error is [fs.ErrExist] if a record has the key, unless op replaces it.
func (s *Store) admit(ctx context.Context, op objstore.Op, key string, data []byte) (isStored bool, _ error) {
	j, name := s.journalOf(key)
	if j == nil {
		return false, nil
	}
	if isJournalFile(name) {
		return false, fmt.Errorf("%w: the name is that of a journal's file", objstore.ErrInvalid)
	}
	if err := j.turn.take(ctx); err != nil {
		return false, err
	}
	defer j.turn.release()
	writer := journalhint.Of(ctx)
	switch {
	case writer == nil:
	case j.owner != nil && j.owner.writer == writer:
		isStored, err := j.putAsOwner(ctx, op, name, data)
		if j.owner != nil {
			return isStored, err
		}
	case !writer.MayBegin() || !vfs.IsLocal(s.fs, s.root):
		return false, nil // a seal would keep the writer from beginning a journal later
	case j.owner == nil && j.endName == "":
		if isOwner, err := j.begin(writer, name); isOwner || err != nil {
			return false, err
		}
	}
	if err := j.seal(); err != nil {
		return false, err
	}
	r := j.find(name)
	if r == nil || op == objstore.OpPut {
		return false, nil
	}
	recorded, err := j.readRecord(r)
	if err != nil || (name == j.unconfirmed && bytes.Equal(recorded, data)) {
		return false, ignoreMissing(err)
	}
	return false, fs.ErrExist
}

// find returns the record of an object as far as the store knows, or nil.
func (j *journal) find(name string) *record {
	if r := j.records[name]; r != nil && r.position < j.limit {
		return r
	}
	return nil
}

func (j *journal) add(r *record) {
	j.forget(j.records[r.name]) // another process has deleted that one
	j.records[r.name] = r
	r.in.records++
	r.in.next = r.end()
	if j.last == nil || r.position > j.last.position {
		j.last = r
	}
}

// forget does nothing for nil, or a record that is forgotten already.
func (j *journal) forget(r *record) {
	if r != nil && j.records[r.name] == r {
		delete(j.records, r.name)
		r.in.records--
	}
}

// readRecord needs no lock. The error is [fs.ErrNotExist] if the record is gone.
func (j *journal) readRecord(r *record) ([]byte, error) {
	file, err := j.store.fs.Open(j.file(r.in.name()), vfs.ReadOnly)
	if err != nil {
		return nil, err
	}
	data, err := r.read(file)
	return data, errors.Join(err, file.Close())
}

// open returns an object that is a record. The error is [fs.ErrNotExist] if there is none.
func (j *journal) open(ctx context.Context, name string) (objectReader, fs.FileInfo, error) {
	var gone *record
	for {
		r, err := j.lookUp(ctx, name, gone)
		if err != nil {
			return nil, nil, err
		}
		data, err := j.readRecord(r)
		if !errors.Is(err, fs.ErrNotExist) {
			return recordReader{bytes.NewReader(data)}, r, err
		}
		gone = r // the key may have a later record
	}
}

// lookUp returns the record of a name, unless that is the one that the caller has found to be gone.
func (j *journal) lookUp(ctx context.Context, name string, gone *record) (*record, error) {
	if err := j.turn.take(ctx); err != nil {
		return nil, err
	}
	defer j.turn.release()
	if j.owner == nil { // the owner forgets a record only when all of it is erased
		j.forget(gone)
		if j.find(name) == nil {
			if err := j.readNews(); err != nil {
				return nil, err
			}
		}
	}
	if r := j.find(name); r != nil && r != gone {
		return r, nil
	}
	return nil, fs.ErrNotExist
}

// list returns the entries of the folder, with the records in place of the journal's files.
func (j *journal) list(ctx context.Context) ([]fs.DirEntry, error) {
	records, hasRemains, err := j.listRecords(ctx)
	if err != nil {
		return nil, err
	}
	if hasRemains {
		_ = j.erase(ctx, nil) // the next listing tries again
	}
	entries, err := j.store.fs.List(j.dir) // after the records, since a record that becomes a file gets that first
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return isJournalFile(e.Name()) })
	for _, e := range entries {
		delete(records, e.Name())
	}
	for _, r := range records {
		entries = append(entries, r)
	}
	return entries, nil
}

// listRecords also reports whether an ended journal has a segment without objects, which this store could remove.
func (j *journal) listRecords(ctx context.Context) (_ map[string]*record, hasRemains bool, _ error) {
	if err := j.turn.take(ctx); err != nil {
		return nil, false, err
	}
	defer j.turn.release()
	if j.owner != nil {
		isOpen, err := j.isOpen()
		if err != nil || isOpen {
			return maps.Clone(j.records), false, err
		}
		j.resign()
	}
	if err := j.readAll(); err != nil {
		return nil, false, err
	}
	if err := j.forgetErased(); err != nil {
		return nil, false, err
	}
	records := maps.Clone(j.records)
	maps.DeleteFunc(records, func(_ string, r *record) bool { return r.position >= j.limit })
	hasEmpty := slices.ContainsFunc(j.segments, func(g *segment) bool { return g.records == 0 })
	return records, hasEmpty && j.endName != "" && !j.store.isReadOnly, nil
}
