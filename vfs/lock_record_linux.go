package vfs

import (
	"io"
	"syscall"
)

// setRecordLock is F_OFD_SETLK: the lock is the open file's, and closing another handle of the file does not drop it.
const setRecordLock = 37

// lockRecord takes a record lock over the whole file, which Linux keeps apart from flocks.
func lockRecord(fd int) error {
	whole := syscall.Flock_t{Type: syscall.F_WRLCK, Whence: io.SeekStart}
	return syscall.FcntlFlock(uintptr(fd), setRecordLock, &whole)
}

func unlockRecord(fd int) error {
	whole := syscall.Flock_t{Type: syscall.F_UNLCK, Whence: io.SeekStart}
	return syscall.FcntlFlock(uintptr(fd), setRecordLock, &whole)
}
