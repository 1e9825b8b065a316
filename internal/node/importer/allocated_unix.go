//go:build unix

package importer

import (
	"io/fs"
	"syscall"
)

// allocated returns the size of a file without its holes, such as those of the indexes that Kafka has reserved.
func allocated(info fs.FileInfo) int64 {
	const blockBytes = 512 // the unit of st_blocks on every file system
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return min(info.Size(), stat.Blocks*blockBytes)
	}
	return info.Size()
}
