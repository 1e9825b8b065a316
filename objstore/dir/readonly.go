package dir

import (
	"io/fs"
	"path"

	"github.com/tidemark-io/tidemark/vfs"
)

// OpenReadOnly returns the store in a directory without changing anything there, so it needs no permission to write. A missing
// directory is an empty store. If one that [Open] has used vanishes later, reads fail with objstore.ErrTransient until it is back.
// Puts and deletes fail with an error that matches objstore.ErrDenied. What [Store.Get] returns survives a power cut, even if
// another process's put of it has not returned yet.
func OpenReadOnly(fsys vfs.FS, root string) *Store {
	s := &Store{fs: fsys, root: path.Clean(root), isReadOnly: true}
	s.mu.failed = fs.ErrPermission
	s.lacksPuts = s.checkPresent() != nil
	return s
}

// syncName makes the name of an object durable. A put does that only after the name has become visible.
func (s *Store) syncName(key string) error {
	for dir := path.Dir(s.file(key)); ; dir = path.Dir(dir) {
		err := s.fs.SyncDir(dir)
		if isNeverWritten(err) {
			return nil
		}
		if err != nil || dir == s.root || s.marked(dir) {
			return err
		}
	}
}
