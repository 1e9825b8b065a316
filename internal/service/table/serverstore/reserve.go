package serverstore

import (
	"context"
	"crypto/rand"
	"errors"
	"path"
	"strings"
	"sync"

	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	// ReserveFile is in the root of a store in a directory. No key begins with a dot.
	ReserveFile = ".reserve"

	// The reserve has minReserve bytes, and space for reservedSnapshots of the catalog's largest object. The catalog keeps two
	// snapshots while it writes a third.
	minReserve, reservedSnapshots = 2 << 20, 3
	// catalogReserve is the part that only the catalog may use.
	catalogReserve = minReserve / 2
	// blockBytes is what a file system may need beyond an object's bytes, for its last block and its name.
	blockBytes = 8 << 10
	// smallBytes bounds the objects without rows to speak of, such as probes, fences and the trims of the WAL.
	smallBytes = 4 << 10
	// fillBytes is written at a time. It is random, since a file system may compress zeros to nothing.
	fillBytes = 128 << 10
)

// reservingStore lets a store on a full disk delete objects. Nothing is deleted before the catalog is saved, and that needs space. So
// the store keeps a file, which it shortens for such a put, and fills again when it can.
type reservingStore struct {
	objstore.Store
	fs   vfs.FS
	file string

	mu      sync.Mutex // held over changes of the file
	wanted  int64      // bytes
	isShort bool       // the file may be shorter than that
}

func withReserve(store objstore.Store, fs vfs.FS, root string) objstore.Store {
	return &reservingStore{Store: store, fs: fs, file: path.Join(root, ReserveFile), wanted: minReserve, isShort: true}
}

// Put implements [objstore.Store].
func (s *reservingStore) Put(ctx context.Context, key string, data []byte) error {
	return s.put(key, int64(len(data)), func() error { return s.Store.Put(ctx, key, data) })
}

// PutIfAbsent implements [objstore.Store].
func (s *reservingStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return s.put(key, int64(len(data)), func() error { return s.Store.PutIfAbsent(ctx, key, data) })
}

// Create implements [objstore.Store]. The probe's uploads come before the first save of a start, and cannot be repeated here, so they
// get their space beforehand.
func (s *reservingStore) Create(ctx context.Context, key string) (objstore.Upload, error) {
	if strings.HasPrefix(key, objstore.ProbePrefix) {
		s.release(2*blockBytes, catalogReserve)
	}
	return s.Store.Create(ctx, key)
}

func (s *reservingStore) put(key string, size int64, put func() error) error {
	isCatalog := strings.HasPrefix(key, storecatalog.Prefix)
	err := put()
	if isCatalog && err == nil {
		s.fill(minReserve + reservedSnapshots*size)
	}
	if !vfs.IsNoSpace(err) || (!isCatalog && size > smallBytes) {
		return err
	}
	var kept int64
	if !isCatalog {
		kept = catalogReserve
	}
	for vfs.IsNoSpace(err) && s.release(size+blockBytes, kept) { // another writer may take the space first
		err = put()
	}
	return err
}

// release frees some bytes of the reserve, and reports false if that would leave less than kept.
func (s *reservingStore) release(bytes, kept int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	file, err := s.fs.Open(s.file, vfs.ReadWrite)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // its content means nothing
	info, err := file.Stat()
	if err != nil || info.Size()-bytes < kept {
		return false
	}
	s.isShort = true
	return errors.Join(file.Truncate(info.Size()-bytes), file.Sync()) == nil
}

// fill makes the reserve at least some bytes long, as far as there is space. The next save of the catalog tries again.
func (s *reservingStore) fill(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes > s.wanted {
		s.wanted = bytes + fillBytes // so that it does not grow with every save
		s.isShort = true
	}
	if s.isShort {
		s.isShort = s.extend() != nil
	}
}

func (s *reservingStore) extend() error {
	file, err := s.fs.Open(s.file, vfs.Create)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // its content means nothing
	info, err := file.Stat()
	if err != nil {
		return err
	}
	filler := make([]byte, fillBytes)
	_, _ = rand.Read(filler) // it never fails
	for at := info.Size(); at < s.wanted && err == nil; at += fillBytes {
		_, err = file.WriteAt(filler, at)
	}
	return err
}
