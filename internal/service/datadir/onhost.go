package datadir

import (
	"os"

	"github.com/tidemark-io/tidemark/vfs"
)

// OnHost reports whether a directory of fsys, which may be a wrapper, is the operating system's directory of that name.
// Libraries that open files themselves can then use it.
func OnHost(fsys vfs.FS, dir string) bool {
	ours, err := fsys.Stat(dir)
	if err != nil {
		return false
	}
	host, err := os.Stat(dir)
	return err == nil && os.SameFile(ours, host)
}
