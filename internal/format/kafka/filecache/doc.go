// Package filecache bounds the file descriptors that all logs of a process keep open.
package filecache
