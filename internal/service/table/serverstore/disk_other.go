//go:build !unix

package serverstore

import "io/fs"

// isSameDevice cannot tell here.
func isSameDevice(_, _ fs.FileInfo) bool { return false }
