package doctorcmd

import "golang.org/x/sys/unix"

// freeInodes returns -1 if a directory's file system has no fixed number of them, or does not tell.
func freeInodes(dir string) int64 {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil || s.Files == 0 {
		return -1
	}
	return int64(s.Ffree)
}
