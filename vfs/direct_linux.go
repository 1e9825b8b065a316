package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// OpenDirect implements [DirectOpener].
func (osFS) OpenDirect(name string) (File, error) {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_DIOALIGN, &st) == nil && st.Mask&unix.STATX_DIOALIGN != 0 &&
		(st.Dio_offset_align == 0 || max(st.Dio_offset_align, st.Dio_mem_align) > DirectAlignment) {
		return nil, &fs.PathError{Op: "open for direct I/O", Path: name, Err: errors.ErrUnsupported}
	}
	f, err := os.OpenFile(name, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &osFile{f: f, raw: raw}, nil
}
