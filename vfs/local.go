package vfs

// LocalReporter is an [FS] that can tell a file system of this machine from one that a server or another process provides.
type LocalReporter interface {
	// IsLocal reports whether every process sees each change of names and bytes in a directory at once. In doubt it is false.
	IsLocal(dir string) bool
}

// IsLocal is [LocalReporter.IsLocal], and false for a file system that does not tell.
func IsLocal(fsys FS, dir string) bool {
	reporter, tells := fsys.(LocalReporter)
	return tells && reporter.IsLocal(dir)
}
