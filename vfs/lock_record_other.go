//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package vfs

// addRecordLock does nothing: these systems keep flocks and record locks in one list, so the flock already excludes a JVM, and would
// refuse a record lock of our own.
func addRecordLock(int) error { return nil }

func unlockRecord(int) error { return nil }
