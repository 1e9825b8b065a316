package vfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// IsCached maps the page without touching it. A read that does not wait would start readahead, and so change the answer.
func (f *osFile) IsCached(off int64) (isCached bool, err error) {
	pageSize := os.Getpagesize()
	err = f.control("mincore", func(fd int) error {
		page, err := unix.Mmap(fd, off-off%int64(pageSize), pageSize, unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Munmap(page) }()
		var state byte
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), uintptr(pageSize), uintptr(unsafe.Pointer(&state)))
		if errno != 0 {
			return errno
		}
		isCached = state&1 != 0
		return nil
	})
	return isCached, err
}

// Evict implements [PageCacher].
func (f *osFile) Evict(off, n int64) error {
	if n <= 0 {
		return nil // to the kernel, 0 would mean all the rest
	}
	return f.control("fadvise", func(fd int) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) })
}
