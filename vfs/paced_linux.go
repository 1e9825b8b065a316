package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// mayHoldBack reports whether the file is on a local file system that can spare the given bytes for a while.
func mayHoldBack(file *os.File, bytes int64) bool {
	const leastFree = 1 << 30
	var st unix.Statfs_t
	if unix.Fstatfs(int(file.Fd()), &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return int64(st.Bavail)*int64(st.Bsize) > leastFree+4*bytes
	}
	return false
}

// lastHandle reports whether the file has no name and no other handle, in any process: only then is a write lease granted.
func lastHandle(file *os.File) bool {
	var st unix.Stat_t
	if unix.Fstat(int(file.Fd()), &st) != nil || st.Nlink > 0 {
		return false
	}
	if _, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	_, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil
}
