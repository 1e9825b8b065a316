package vfs

import "golang.org/x/sys/unix"

// zfsSuperMagic is not in the kernel's headers.
const zfsSuperMagic = 0x2fc12fc1

// IsLocal implements [LocalReporter].
func (osFS) IsLocal(dir string) bool {
	var st unix.Statfs_t
	if retryInterrupted(func() error { return unix.Statfs(dir, &st) }) != nil {
		return false
	}
	switch uint32(st.Type) { // it has a sign on some processors
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.BCACHEFS_SUPER_MAGIC,
		unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsSuperMagic:
		return true
	}
	return false
}
