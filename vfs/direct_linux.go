package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// OpenDirect implements [DirectOpener].
func (osFS) OpenDirect(name string) (File, error) {
	file, _, err := openDirect(name, 0)
	return file, err
}

// OpenSynced implements [SyncedOpener].
func (osFS) OpenSynced(name string) (File, int, error) { return openDirect(name, unix.O_DSYNC) }

// openDirect returns the file and its sector size. Linux reports that from 6.1 on; before, a page is safe.
func openDirect(name string, flags int) (File, int, error) {
	unsupported := &fs.PathError{Op: "open for direct I/O", Path: name, Err: errors.ErrUnsupported}
	sector := DirectAlignment
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_DIOALIGN, &st) == nil && st.Mask&unix.STATX_DIOALIGN != 0 {
		if st.Dio_offset_align == 0 || max(st.Dio_offset_align, st.Dio_mem_align) > DirectAlignment {
			return nil, 0, unsupported
		}
		sector = int(st.Dio_offset_align)
	}
	f, err := os.OpenFile(name, os.O_RDWR|unix.O_DIRECT|flags, 0)
	if errors.Is(err, unix.EINVAL) {
		return nil, 0, unsupported
	}
	if err != nil {
		return nil, 0, err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return &osFile{f: f, raw: raw}, sector, nil
}
