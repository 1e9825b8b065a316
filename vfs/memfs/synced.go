package memfs

import (
	"io/fs"
	"math"
	"syscall"

	"github.com/tidemark-io/tidemark/vfs"
)

// syncedSector is the sector size of [FS.OpenSynced].
const syncedSector = 512

// OpenSynced implements [vfs.SyncedOpener]. A write that is not aligned fails with EINVAL, as on Linux.
func (f *FS) OpenSynced(name string) (vfs.File, int, error) {
	opened, err := f.Open(name, vfs.ReadWrite)
	if err != nil {
		return nil, 0, err
	}
	return syncedHandle{File: opened, handle: opened.(*handle)}, syncedSector, nil
}

// syncedHandle makes the pages durable that it writes, and no others.
type syncedHandle struct {
	vfs.File
	handle *handle
}

func (h syncedHandle) WriteAt(p []byte, off int64) (int, error) {
	if !vfs.IsAligned(p, off, syncedSector) {
		return 0, &fs.PathError{Op: "write", Path: h.handle.name, Err: syscall.EINVAL}
	}
	err := h.handle.modify("write", func(n *file) error {
		if err := checkRange(off, int64(len(p))); err != nil {
			return err
		}
		n.mu.write(p, off)
		n.mu.syncRange(off, int64(len(p)))
		return nil
	})
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// syncRange makes the pages of a range durable that was just written.
func (c *content) syncRange(off, n int64) {
	if n == 0 {
		return
	}
	if c.floor != math.MaxInt64 { // the file's length becomes durable too, and with it the truncation
		c.sync()
		return
	}
	first, _ := locate(off)
	last, _ := locate(off + n - 1)
	for len(c.durable.pages) <= last {
		c.durable.pages = append(c.durable.pages, page{})
	}
	for i := first; i <= last; i++ {
		c.durable.pages[i] = c.live.pages[i]
		delete(c.dirty, i)
	}
	c.durable.size = max(c.durable.size, min(c.live.size, int64(last+1)*pageSize))
	c.era++
}
