//go:build linux || darwin || dragonfly || freebsd || netbsd || openbsd

package vfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// Lock takes a flock and, on Linux, a record lock over the whole file. The first belongs to the open file, so that a second Lock in
// the same process is refused as well; the second is what a JVM takes, so that Apache Kafka and this process keep each
// other out of a directory. The kernel drops both when the process ends.
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, filePerm)
	if err != nil {
		return nil, err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		f.Close()
		return nil, err
	}
	l := &osFile{f: f, raw: raw}
	err = l.control("flock", func(fd int) error { return syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB) })
	if err == nil {
		err = l.control("fcntl", addRecordLock)
	}
	if err == nil {
		return heldLock{file: l}, nil
	}
	heldLock{file: l}.Close()
	switch cause := err.(*fs.PathError).Err; {
	case isRefusal(cause):
		return nil, &fs.PathError{Op: "lock", Path: name, Err: lockedError(name)}
	case cause == syscall.ENOLCK, errors.Is(cause, errors.ErrUnsupported):
		return nil, fmt.Errorf("the file system grants no locks, which keep a second process out of a directory: %w", err)
	}
	return nil, err
}

// isRefusal reports whether a lock call answered that another lock is in the way.
func isRefusal(err error) bool { return err == syscall.EWOULDBLOCK || err == syscall.EACCES }

type heldLock struct{ file *osFile }

// Close unlocks the file before it closes it. A child that another goroutine has forked shares the open file until its exec, and
// would keep the locks for so long.
func (h heldLock) Close() error {
	err := h.file.control("unlock", func(fd int) error { return errors.Join(unlockRecord(fd), syscall.Flock(fd, syscall.LOCK_UN)) })
	return cmp.Or(h.file.f.Close(), err)
}

// lockedError is ErrLocked with the holder's process id, where the kernel lists it. A holder in another container is not listed.
func lockedError(name string) error {
	var stat syscall.Stat_t
	locks, err := os.ReadFile("/proc/locks")
	if err != nil || syscall.Stat(name, &stat) != nil {
		return ErrLocked
	}
	var holders []string
	for line := range strings.Lines(string(locks)) {
		// 1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF. The device is not that of stat on every file system.
		if f := strings.Fields(line); len(f) > 5 && strings.HasSuffix(f[5], fmt.Sprint(":", stat.Ino)) && f[4] != "-1" && f[4] != "0" {
			holders = append(holders, f[4])
		}
	}
	if len(holders) != 1 {
		return ErrLocked
	}
	return fmt.Errorf("%w (pid %s)", ErrLocked, holders[0])
}
