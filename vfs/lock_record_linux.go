package vfs

import (
	"io"
	"syscall"
)

// setRecordLock is F_OFD_SETLK: the lock is the open file's, and closing another handle of the file does not drop it.
const setRecordLock = 37

// getRecordLock is F_OFD_GETLK.
const getRecordLock = 36

// addRecordLock takes the record lock of a file whose flock is held. On SMB the two conflict, so if it is refused, it is tried without
// the flock. Every process needs the record lock, so that alone keeps the others out.
func addRecordLock(fd int) error {
	return settleRecordLock(
		func() error { return lockRecord(fd) },
		func() error { return syscall.Flock(fd, syscall.LOCK_UN) },
		func() bool { return hasRecordLock(fd) },
	)
}

func settleRecordLock(lock, dropFlock func() error, isHeld func() bool) error {
	if err := lock(); !isRefusal(err) {
		return err
	}
	if err := dropFlock(); err != nil {
		return err
	}
	for range 3 { // a holder may let go between the two calls
		if err := lock(); !isRefusal(err) || isHeld() {
			return err
		}
	}
	return syscall.ENOLCK // refused, although nobody has it
}

func hasRecordLock(fd int) bool {
	whole := syscall.Flock_t{Type: syscall.F_WRLCK, Whence: io.SeekStart}
	return syscall.FcntlFlock(uintptr(fd), getRecordLock, &whole) == nil && whole.Type != syscall.F_UNLCK
}

// lockRecord takes a record lock over the whole file, which Linux keeps apart from flocks.
func lockRecord(fd int) error {
	whole := syscall.Flock_t{Type: syscall.F_WRLCK, Whence: io.SeekStart}
	return syscall.FcntlFlock(uintptr(fd), setRecordLock, &whole)
}

func unlockRecord(fd int) error {
	whole := syscall.Flock_t{Type: syscall.F_UNLCK, Whence: io.SeekStart}
	return syscall.FcntlFlock(uintptr(fd), setRecordLock, &whole)
}
