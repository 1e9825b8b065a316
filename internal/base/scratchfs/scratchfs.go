// Package scratchfs is a file system for Pebble databases that are only caches.
package scratchfs

import (
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// scratchFS holds files that are never read after a restart. Only table files go to the disk, unsynced. The small rest stays
// in memory, because Pebble ends the process when it cannot write its manifest, and a full disk must fail only the bucket.
type scratchFS struct {
	vfs.FS // in memory
	tables vfs.FS
}

// New returns a file system that keeps table files on tables.
func New(tables vfs.FS) vfs.FS { return scratchFS{vfs.NewMem(), tables} }

func (fs scratchFS) holder(name string) vfs.FS {
	if strings.HasSuffix(name, ".sst") {
		return fs.tables
	}
	return fs.FS
}

func (fs scratchFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.holder(name).Create(name, category)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

func (fs scratchFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.holder(name).Open(name, options...)
}

func (fs scratchFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.holder(name).OpenReadWrite(name, category, options...)
}

func (fs scratchFS) Link(from, to string) error             { return fs.holder(from).Link(from, to) }
func (fs scratchFS) Remove(name string) error               { return fs.holder(name).Remove(name) }
func (fs scratchFS) Stat(name string) (vfs.FileInfo, error) { return fs.holder(name).Stat(name) }

func (fs scratchFS) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	return fs.tables.GetDiskUsage(dir)
}

func (fs scratchFS) MkdirAll(dir string, mode os.FileMode) error {
	return errors.Join(fs.FS.MkdirAll(dir, mode), fs.tables.MkdirAll(dir, mode))
}

func (fs scratchFS) RemoveAll(dir string) error {
	return errors.Join(fs.FS.RemoveAll(dir), fs.tables.RemoveAll(dir))
}

func (fs scratchFS) List(dir string) ([]string, error) {
	names, err := fs.FS.List(dir)
	if err != nil {
		return nil, err
	}
	tables, err := fs.tables.List(dir)
	return slices.Compact(slices.Sorted(slices.Values(append(names, tables...)))), err
}

// OpenDir returns a handle that is only synced and closed.
func (scratchFS) OpenDir(string) (vfs.File, error) { return vfs.NewMem().OpenDir("") }

func (scratchFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error                { return nil }
func (unsyncedFile) SyncData() error            { return nil }
func (unsyncedFile) SyncTo(int64) (bool, error) { return true, nil }
