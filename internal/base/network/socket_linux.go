package network

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"github.com/tidemark-io/tidemark/internal/base/poison"
)

// ForRequests returns a TCP connection in a form that costs less for many small requests, and any other as it is. The result replaces
// conn. It behaves as conn does, and keeps its methods SyscallConn and SetLinger. It saves two kinds of wake-up:
//
//   - A deadline that moves later changes no timer. Starting a timer can wake another thread.
//   - Reads and writes, which never block on Go's sockets, are not announced to the scheduler. An announced call wakes the runtime's
//     monitor thread, which then polls every 20 µs until the process is idle.
func ForRequests(conn net.Conn) net.Conn {
	tcp, isTCP := conn.(*net.TCPConn)
	if !isTCP {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	s := &socket{Conn: conn, tcp: tcp, raw: raw}
	s.in.deadline.arm = tcp.SetReadDeadline
	s.in.wait = raw.Read
	s.in.step = s.in.read
	s.out.deadline.arm = tcp.SetWriteDeadline
	s.out.wait = raw.Write
	s.out.step = s.out.write
	return s
}

// socket does not embed tcp, whose ReadFrom and WriteTo would fail at a deadline that has since been moved.
type socket struct {
	net.Conn
	tcp     *net.TCPConn
	raw     syscall.RawConn
	in, out direction
}

func (s *socket) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	n, err := s.in.transfer(p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, s.failure("read", err)
}

func (s *socket) Write(p []byte) (int, error) {
	n, err := s.out.transfer(p)
	return n, s.failure("write", err)
}

// failure gives an error the form that it has on a [net.TCPConn].
func (s *socket) failure(op string, err error) error {
	switch cause := err.(type) {
	case nil:
		return nil
	case *net.OpError:
		err = cause.Err
	case syscall.Errno:
		err = os.NewSyscallError(op, cause)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: err}
}

func (s *socket) SetReadDeadline(t time.Time) error  { return s.in.deadline.set(t) }
func (s *socket) SetWriteDeadline(t time.Time) error { return s.out.deadline.set(t) }

func (s *socket) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

func (s *socket) SetLinger(seconds int) error { return s.tcp.SetLinger(seconds) }

func (s *socket) SyscallConn() (syscall.RawConn, error) { return rawSocket{s}, nil }

// rawSocket keeps the deadlines of its socket.
type rawSocket struct{ s *socket }

func (r rawSocket) Control(f func(fd uintptr)) error    { return r.s.raw.Control(f) }
func (r rawSocket) Read(f func(fd uintptr) bool) error  { return r.s.in.await(f) }
func (r rawSocket) Write(f func(fd uintptr) bool) error { return r.s.out.await(f) }

// direction is the reading or the writing of a socket. Order of locks: mu, then that of the deadline.
type direction struct {
	deadline lazyDeadline
	wait     func(step func(fd uintptr) bool) error // of [syscall.RawConn]
	step     func(fd uintptr) (isDone bool)         // read or write; bound once, so that a transfer allocates nothing

	mu    sync.Mutex // held during a transfer
	bytes []byte
	moved int
	err   error
}

func (d *direction) transfer(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.bytes, d.moved, d.err = p, 0, nil
	if err := d.await(d.step); err != nil {
		d.err = err
	}
	d.bytes = nil
	return d.moved, d.err
}

// await calls step whenever the socket is ready, until it is done or the deadline has passed.
func (d *direction) await(step func(fd uintptr) bool) error {
	for {
		err := d.wait(step)
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) || !d.deadline.extend() {
			return err
		}
	}
}

func (d *direction) read(fd uintptr) bool {
	n, err := callSocket(syscall.SYS_READ, fd, d.bytes)
	if err == syscall.EAGAIN {
		return false
	}
	d.moved, d.err = n, err
	return true
}

func (d *direction) write(fd uintptr) bool {
	for d.moved < len(d.bytes) && d.err == nil {
		n, err := callSocket(syscall.SYS_WRITE, fd, d.bytes[d.moved:])
		if err == syscall.EAGAIN {
			return false
		}
		d.moved += n
		d.err = err
	}
	return true
}

// maxUnannouncedBytes bounds for how long a call keeps the garbage collector and other goroutines waiting for its processor.
const maxUnannouncedBytes = 256 << 10

// callSocket reads or writes once. p is not empty.
func callSocket(trap, fd uintptr, p []byte) (n int, err error) {
	// The race detector must see the call: it learns from it that a response follows its request.
	isAnnounced := len(p) > maxUnannouncedBytes || poison.On
	for {
		switch {
		case !isAnnounced:
			moved, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
			if errno == 0 {
				return int(moved), nil
			}
			err = errno
		case trap == syscall.SYS_READ:
			n, err = syscall.Read(int(fd), p)
		default:
			n, err = syscall.Write(int(fd), p)
		}
		if err != syscall.EINTR {
			return max(n, 0), err
		}
	}
}

// lazyDeadline leaves the socket's own deadline as it is while that is the earlier one, and moves it when it has passed.
type lazyDeadline struct {
	arm func(time.Time) error

	mu            sync.Mutex
	wanted, armed time.Time // zero is none
}

func (d *lazyDeadline) set(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wanted = t
	isArmedEarlier := !d.armed.IsZero() && !d.armed.After(t)
	if t.IsZero() || isArmedEarlier {
		return nil
	}
	d.armed = t
	return d.arm(t)
}

// extend is called when the armed deadline has passed. It reports whether the wanted one has not, and then arms that.
func (d *lazyDeadline) extend() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.wanted.IsZero() && !time.Now().Before(d.wanted) {
		return false
	}
	d.armed = d.wanted
	_ = d.arm(d.wanted) // it fails only on a closed socket, which the next call reports
	return true
}
