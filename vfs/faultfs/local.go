package faultfs

import "github.com/tidemark-io/tidemark/vfs"

// IsLocal implements [vfs.LocalReporter]. It is not counted, and cannot be made to fail.
func (f *FS) IsLocal(dir string) bool { return vfs.IsLocal(f.base, dir) }
