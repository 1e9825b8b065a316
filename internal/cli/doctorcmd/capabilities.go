package doctorcmd

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/tidemark-io/tidemark/vfs"
)

// examineCapabilities tries what some file systems lack, in a temporary directory in dir.
func examineCapabilities(fsys vfs.FS, dir string) Finding {
	const check = "locks and names"
	temp, err := os.MkdirTemp(dir, ".tidemark-doctor-")
	if err != nil {
		return warn(check, "not checked: %v", err)
	}
	defer func() { _ = os.RemoveAll(temp) }() // the check of the directory has shown that files can be removed
	file := filepath.ToSlash(filepath.Join(temp, "lock"))
	lock, err := fsys.Lock(file)
	if err == nil {
		err = lock.Close()
	}
	if err != nil {
		return fail(check, "the server will not start: %v", err)
	}
	var lacks []string
	if err := fsys.Link(file, file+".link"); vfs.IsLinkRefused(err) {
		lacks = append(lacks, "there are no hard links, so files are copied or renamed instead")
	}
	if vfs.IgnoresCase(fsys, file) {
		lacks = append(lacks, "names ignore case, so a topic is refused if another's name differs only in case")
	}
	if len(lacks) == 0 {
		return Okay(check, "locks and hard links work, and names keep their case apart")
	}
	return Okay(check, "locks work; %s", strings.Join(lacks, "; "))
}
