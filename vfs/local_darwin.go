package vfs

import "golang.org/x/sys/unix"

// IsLocal implements [LocalReporter].
func (osFS) IsLocal(dir string) bool {
	var st unix.Statfs_t
	err := retryInterrupted(func() error { return unix.Statfs(dir, &st) })
	return err == nil && unix.ByteSliceToString(st.Fstypename[:]) == "apfs"
}
