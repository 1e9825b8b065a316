//go:build unix

package serverstore

import (
	"io/fs"
	"syscall"
)

func isSameDevice(a, b fs.FileInfo) bool {
	x, isKnown := a.Sys().(*syscall.Stat_t)
	y, isKnownToo := b.Sys().(*syscall.Stat_t)
	return isKnown && isKnownToo && x.Dev == y.Dev
}
