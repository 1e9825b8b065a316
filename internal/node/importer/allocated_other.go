//go:build !unix

package importer

import "io/fs"

// allocated returns the size of a file. Holes are not known here.
func allocated(info fs.FileInfo) int64 { return info.Size() }
