//go:build !linux

package gctune

// UseHugePages does nothing outside Linux.
func UseHugePages() {}
