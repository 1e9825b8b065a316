package journal

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tidemark-io/tidemark/vfs"
)

// aioFile writes with Linux's asynchronous I/O, and waits for each write in the runtime's poller. While a thread blocks in a system
// call instead, the runtime's monitor wakes every 20 µs, which costs nearly as much CPU as the write.
//
// One goroutine at a time uses it.
type aioFile struct {
	vfs.File
	name      string
	file      syscall.RawConn
	context   uintptr
	completed *os.File // an eventfd. Each completion wakes the poller anew, so it is never read
	poller    syscall.RawConn

	request  aioRequest
	requests [1]*aioRequest
}

// aioRequest is the kernel's struct iocb.
type aioRequest struct {
	_        [2]uint64
	opcode   uint16
	_        int16
	file     uint32
	address  uint64
	bytes    uint64
	position int64
	_        uint64
	flags    uint32
	eventFD  uint32
}

// aioEvent is the kernel's struct io_event.
type aioEvent struct {
	_      [2]uint64
	result int64 // bytes, or a negated errno
	_      int64
}

const (
	aioWrite         = 1 // IOCB_CMD_PWRITE
	aioSignalEventFD = 1 // IOCB_FLAG_RESFD
)

// withAIO returns a file of [vfs.SyncedOpener] as an [aioFile], which replaces it. If the file has no descriptor, or the kernel or
// a sandbox refuses, it returns the file itself.
func withAIO(file vfs.File, name string) vfs.File {
	conn, hasDescriptor := file.(syscall.Conn)
	if !hasDescriptor {
		return file
	}
	f := &aioFile{File: file, name: name}
	if f.setUp(conn) != nil {
		f.release()
		return file
	}
	return f
}

func (f *aioFile) setUp(conn syscall.Conn) (err error) {
	if f.file, err = conn.SyscallConn(); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&f.context)), 0); errno != 0 {
		return errno
	}
	if _, _, err := f.collect(); err != nil { // once a write has begun, it is too late to learn that this is refused
		return err
	}
	eventFD, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return err
	}
	f.completed = os.NewFile(uintptr(eventFD), "eventfd")
	f.request = aioRequest{opcode: aioWrite, flags: aioSignalEventFD, eventFD: uint32(eventFD)}
	f.requests[0] = &f.request
	if err := f.completed.SetReadDeadline(time.Time{}); err != nil { // the poller has not taken it
		return err
	}
	f.poller, err = f.completed.SyscallConn()
	return err
}

// WriteAt returns when the write is complete, and so durable. A write that the kernel did not begin, or ended early without a
// failure, is finished by an ordinary call. A failed one is never repeated.
func (f *aioFile) WriteAt(p []byte, position int64) (int, error) {
	result, err := f.submitAndWait(p, position)
	if errno := syscall.Errno(max(-result, 0)); errno != 0 && errno != syscall.EINTR {
		err = errno
	}
	if err != nil {
		return 0, &fs.PathError{Op: "write", Path: f.name, Err: err}
	}
	written := max(result, 0)
	rest, err := f.File.WriteAt(p[written:], position+written)
	return int(written) + rest, err
}

// submitAndWait returns the result of the write's event, or 0 if the kernel did not take the write.
func (f *aioFile) submitAndWait(p []byte, position int64) (result int64, err error) {
	defer runtime.KeepAlive(p)
	f.request.address = uint64(uintptr(unsafe.Pointer(unsafe.SliceData(p))))
	f.request.bytes, f.request.position = uint64(len(p)), position
	var isSubmitted, isComplete bool
	// Read forgets earlier wake-ups when it begins, so the write must be submitted inside it.
	waitErr := f.poller.Read(func(uintptr) (isDone bool) {
		if !isSubmitted {
			isSubmitted = f.submit()
			return !isSubmitted
		}
		result, isComplete, err = f.collect()
		return isComplete || err != nil
	})
	return result, errors.Join(waitErr, err)
}

// submit reports whether the kernel has taken the request. It may block, as on a frozen file system, so the scheduler is told of it.
func (f *aioFile) submit() bool {
	var taken uintptr
	_ = f.file.Control(func(fd uintptr) { // the ordinary write reports a closed file
		f.request.file = uint32(fd)
		taken, _, _ = unix.Syscall(unix.SYS_IO_SUBMIT, f.context, 1, uintptr(unsafe.Pointer(&f.requests)))
	})
	return taken == 1
}

// collect takes the result of the write, if it is complete. It never waits.
func (f *aioFile) collect() (result int64, isComplete bool, _ error) {
	var event aioEvent
	var noWait unix.Timespec
	events, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, f.context, 0, 1, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&noWait)), 0)
	if errno != 0 && errno != unix.EINTR { // which only comes instead of no event
		return 0, false, errno
	}
	return event.result, events == 1, nil
}

func (f *aioFile) Close() error {
	f.release()
	return f.File.Close()
}

// release frees what setUp has made. No write is in flight, so its failures lose nothing.
func (f *aioFile) release() {
	if f.context != 0 {
		_, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, f.context, 0, 0)
		f.context = 0
	}
	if f.completed != nil {
		_ = f.completed.Close()
	}
}
