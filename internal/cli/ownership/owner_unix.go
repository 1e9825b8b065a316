//go:build unix

package ownership

import (
	"io/fs"
	"syscall"
)

// ownerOf also returns how many names the file has.
func ownerOf(info fs.FileInfo) (o owner, links int) {
	stat := info.Sys().(*syscall.Stat_t)
	return owner{user: int(stat.Uid), group: int(stat.Gid)}, int(stat.Nlink)
}
