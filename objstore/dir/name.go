package dir

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"time"

	"github.com/tidemark-io/tidemark/vfs"
)

// name gives a file a name; with ifAbsent, only one that is free. Without hard links, all processes rename under one lock, so that
// none takes the name between another's test and rename. If the lock stays taken for a second, the put fails and may be repeated.
func (s *Store) name(from, to string, ifAbsent bool) error {
	if s.lacksLinks {
		lockFile := path.Join(s.root, putsDir, "names"+lockSuffix)
		lock, err := s.fs.Lock(lockFile)
		for tries := 1; errors.Is(err, vfs.ErrLocked) && tries < 1000; tries++ {
			time.Sleep(time.Millisecond)
			lock, err = s.fs.Lock(lockFile)
		}
		if err != nil {
			return err
		}
		defer func() { _ = lock.Close() }() // nothing was written through it
		if _, err := s.fs.Stat(to); ifAbsent && !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, fs.ErrExist)
		}
	} else if ifAbsent {
		return s.fs.Link(from, to)
	}
	return s.fs.Rename(from, to)
}
