package dir

import (
	"context"
	"fmt"
	"path"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/base/uploadsource"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
)

// linkedUpload makes an object of a hard link to the file that the caller is copying, so that its bytes are on the disk once.
type linkedUpload struct {
	upload    upload
	unwritten int64 // bytes of the file
}

// linkSource returns nil unless the upload to key has a source file that can be linked.
func (s *Store) linkSource(ctx context.Context, key string) *linkedUpload {
	source := uploadsource.Of(ctx, key)
	if source == "" || s.linkFailed.Load() {
		return nil
	}
	t := &temp{fs: s.fs, name: path.Join(s.slot, strconv.FormatUint(s.next.Add(1), 10))}
	if s.fs.Link(source, t.name) != nil {
		return nil
	}
	var file vfs.File
	info, err := s.fs.Stat(t.name)
	if err == nil {
		file, err = s.fs.Open(t.name, vfs.ReadWrite) // some systems sync only a writable file
	}
	if err != nil {
		_ = t.discard() // the next holder of the slot tries again
		return nil
	}
	t.file = linkedFile{File: file, store: s}
	return &linkedUpload{upload: upload{ctx: ctx, store: s, key: key, temp: t}, unwritten: info.Size()}
}

func (u *linkedUpload) Write(p []byte) (int, error) {
	if err := u.upload.usable(objstore.OpWrite); err != nil {
		return 0, err
	}
	u.unwritten -= int64(len(p))
	return len(p), nil
}

func (u *linkedUpload) Finish() error {
	if u.unwritten != 0 {
		err := fmt.Errorf("%w: the upload and its source file differ in size", objstore.ErrInvalid)
		u.upload.failed = u.upload.store.fail(objstore.OpFinish, u.upload.key, err)
	}
	return u.upload.Finish()
}

func (u *linkedUpload) Abort() error { return u.upload.Abort() }

// linkedFile makes the store copy from its first failed sync on: a second sync of that file could succeed without writing it.
type linkedFile struct {
	vfs.File
	store *Store
}

func (f linkedFile) Sync() error {
	err := f.File.Sync()
	if err != nil {
		f.store.linkFailed.Store(true)
	}
	return err
}
