// Package fulldisk simulates a disk that another program fills to its last byte, at a chosen step of a test.
package fulldisk

import (
	"path"
	"sync"
	"syscall"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

const (
	blockBytes = 4096
	// totalBytes is the size that the disk reports, and what is free unless it is limited.
	totalBytes = 1 << 30
)

// NeedsSpace reports whether a full disk may refuse a call.
func NeedsSpace(op faultfs.Op) bool {
	switch op.Kind {
	case faultfs.OpCreate, faultfs.OpMkdirAll, faultfs.OpWriteAt, faultfs.OpWriteVectorAt, faultfs.OpPreallocate:
		return true
	}
	return false
}

// Disk counts the blocks of the files in a file system, so that deleting or shortening one frees space. Reserved blocks
// count as used. It is safe for concurrent use.
type Disk struct {
	files vfs.FS

	mu        sync.Mutex
	isLimited bool
	capacity  int64            // bytes, if it is limited
	countdown int              // calls that need space until it fills; negative is never
	reserved  map[string]int64 // by file, the position up to which it has blocks
}

// New returns a disk with plenty of space.
func New(files vfs.FS) *Disk { return &Disk{files: files, countdown: -1, reserved: map[string]int64{}} }

// FS returns the file system for the program under test.
func (d *Disk) FS() vfs.FS { return reporting{FS: faultfs.New(d.files, d.inject), disk: d} }

type reporting struct {
	*faultfs.FS
	disk *Disk
}

// Space implements [vfs.SpaceReporter].
func (r reporting) Space(string) (free, total int64, err error) {
	return r.disk.FreeBytes(), totalBytes, nil
}

// Leave takes all but some bytes of the free space.
func (d *Disk) Leave(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leaveLocked(bytes)
}

func (d *Disk) leaveLocked(bytes int64) {
	d.isLimited = true
	d.capacity = d.usedBelow(".") + bytes
}

// FillAt takes all free space just before a call that needs some, counted from 0.
func (d *Disk) FillAt(step int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.countdown = step
}

// Free gives the space back, and reports whether any had been taken.
func (d *Disk) Free() (wasLimited bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	wasLimited = d.isLimited
	d.isLimited = false
	d.countdown = -1
	return wasLimited
}

// FreeBytes returns what the disk reports as free.
func (d *Disk) FreeBytes() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.freeLocked()
}

func (d *Disk) freeLocked() int64 {
	if !d.isLimited {
		return totalBytes
	}
	return max(d.capacity-d.usedBelow("."), 0)
}

func (d *Disk) inject(op faultfs.Op) faultfs.Fault {
	d.mu.Lock()
	defer d.mu.Unlock()
	if op.Kind == faultfs.OpTruncate || op.Kind == faultfs.OpRename || op.Kind == faultfs.OpRemove {
		delete(d.reserved, op.Name)
	}
	if !NeedsSpace(op) {
		return faultfs.Fault{}
	}
	if d.countdown == 0 {
		d.leaveLocked(0)
	}
	d.countdown--
	if d.isLimited && d.needed(op) > d.freeLocked() {
		return faultfs.Fault{Err: syscall.ENOSPC}
	}
	if op.Kind == faultfs.OpPreallocate {
		d.reserved[op.Name] = max(d.reserved[op.Name], op.Off+op.Len)
	}
	return faultfs.Fault{}
}

// needed returns how many bytes must be free for a call. A new name needs a block, but keeps none.
func (d *Disk) needed(op faultfs.Op) int64 {
	info, err := d.files.Stat(op.Name)
	if err != nil {
		return max(blocksOf(op.Len), blockBytes)
	}
	return blocksOf(op.Off+op.Len) - blocksOf(max(info.Size(), d.reserved[op.Name]))
}

func blocksOf(bytes int64) int64 { return (bytes + blockBytes - 1) / blockBytes * blockBytes }

func (d *Disk) usedBelow(dir string) (bytes int64) {
	entries, _ := d.files.List(dir) // one that was just removed uses nothing
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		if entry.IsDir() {
			bytes += d.usedBelow(name)
		} else if info, err := d.files.Stat(name); err == nil {
			bytes += blocksOf(max(info.Size(), d.reserved[name]))
		}
	}
	return bytes
}
