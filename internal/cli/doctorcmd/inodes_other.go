//go:build !linux

package doctorcmd

// freeInodes returns -1, since the usual file systems here have no fixed number of them.
func freeInodes(string) int64 { return -1 }
