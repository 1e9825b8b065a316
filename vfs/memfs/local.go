package memfs

// IsLocal implements [vfs.LocalReporter].
func (*FS) IsLocal(string) bool { return true }
