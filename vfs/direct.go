package vfs

import "unsafe"

// DirectAlignment is what the memory address, position and length of a direct write are multiples of, in bytes.
const DirectAlignment = 4096

// DirectOpener is an [FS] that can open an existing file for writes that bypass the page cache. They are visible through other
// handles of the file, and durable after a Sync of any. [OS] is one on Linux.
type DirectOpener interface {
	OpenDirect(name string) (File, error)
}

// SyncedOpener is an [FS] that can open an existing file for writes that bypass the page cache and are durable when they return,
// which takes one system call instead of two. [OS] is one on Linux.
type SyncedOpener interface {
	// OpenSynced also returns the file's sector size in bytes, which is at most [DirectAlignment]. The position and length of
	// each read and write must be multiples of it, and the memory must begin like that of [AlignedBuffer]. A failed write is as final
	// as a failed [File.Sync]. The error matches [errors.ErrUnsupported] if the file system has no such writes.
	OpenSynced(name string) (file File, sector int, err error)
}

// AlignedBuffer returns size zero bytes whose address is a multiple of [DirectAlignment].
func AlignedBuffer(size int) []byte {
	b := make([]byte, size+DirectAlignment)
	skip := int(-uintptr(unsafe.Pointer(&b[0])) % DirectAlignment)
	return b[skip : skip+size : skip+size]
}

// IsAligned reports whether p may be written at off to a file of [SyncedOpener] with that sector size.
func IsAligned(p []byte, off int64, sector int) bool {
	address := uintptr(unsafe.Pointer(unsafe.SliceData(p)))
	return len(p) == 0 || (address%DirectAlignment == 0 && len(p)%sector == 0 && off%int64(sector) == 0)
}
