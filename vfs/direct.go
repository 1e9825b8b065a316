package vfs

// DirectAlignment is what the memory address, position and length of a direct write are multiples of, in bytes.
const DirectAlignment = 4096

// DirectOpener is an [FS] that can open an existing file for writes that bypass the page cache. They are visible through other
// handles of the file, and durable after a Sync of any. [OS] is one on Linux.
type DirectOpener interface {
	OpenDirect(name string) (File, error)
}
