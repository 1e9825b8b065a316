package simulation

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// memoryNetwork has TCP's addresses and errors.
type memoryNetwork struct {
	mu        sync.Mutex
	listeners map[string]*listener
	assigned  int // counts the listeners on port 0
}

func (n *memoryNetwork) listen(_ context.Context, _, address string) (net.Listener, error) {
	parsed, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	addr := net.TCPAddrFromAddrPort(parsed)
	n.mu.Lock()
	defer n.mu.Unlock()
	if addr.Port == 0 {
		n.assigned++
		addr.Port = 40000 + n.assigned
	}
	if former := n.listeners[addr.String()]; former != nil && former.life.Err() == nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: addr, Err: syscall.EADDRINUSE}
	}
	l := &listener{addr: addr, incoming: make(chan net.Conn)}
	l.life, l.stop = context.WithCancel(context.Background())
	n.listeners[addr.String()] = l
	return l, nil
}

func (n *memoryNetwork) dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	if l == nil {
		return nil, refused
	}
	up, down := newPipe(), newPipe()
	select {
	case l.incoming <- conn{addr: l.addr, in: up, out: down}:
		return conn{addr: l.addr, in: down, out: up}, nil
	case <-l.life.Done():
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	addr     net.Addr
	incoming chan net.Conn
	life     context.Context
	stop     context.CancelFunc
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.incoming:
		return c, nil
	case <-l.life.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.stop()
	return nil
}

// pipe is one direction of a connection. Writes never block, unlike those of net.Pipe, since their callers may hold a mutex.
type pipe struct {
	changed  *sync.Cond // its lock guards the other fields
	unread   bytes.Buffer
	closed   error // what reads return after the last byte
	deadline time.Time
	lastRead time.Time
	reads    int // at the instant lastRead
}

func newPipe() *pipe { return &pipe{changed: sync.NewCond(new(sync.Mutex))} }

func (p *pipe) update(change func()) {
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	change()
	p.changed.Broadcast()
}

// awaitChangeLocked also returns at the deadline.
func (p *pipe) awaitChangeLocked() {
	if !p.deadline.IsZero() {
		timer := time.AfterFunc(time.Until(p.deadline), func() { p.update(func() {}) })
		defer timer.Stop()
	}
	p.changed.Wait()
}

// readDelay counts a read, and returns how long it must wait. Requests take no time, so a client that repeats one until a timer fires
// would otherwise keep the clock from ever reaching that timer.
func (p *pipe) readDelay() time.Duration {
	const readsAtOnce = 200
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	if now := time.Now(); now.After(p.lastRead) {
		p.lastRead = now
		p.reads = 0
	}
	p.reads++
	if p.reads > readsAtOnce {
		return 20 * time.Millisecond
	}
	return 0
}

type conn struct {
	addr    net.Addr
	in, out *pipe
}

func (c conn) Read(b []byte) (int, error) {
	p := c.in
	time.Sleep(p.readDelay())
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	for {
		switch {
		case !p.deadline.IsZero() && time.Until(p.deadline) <= 0:
			return 0, os.ErrDeadlineExceeded
		case p.unread.Len() > 0:
			return p.unread.Read(b)
		case p.closed != nil:
			return 0, p.closed
		}
		p.awaitChangeLocked()
	}
}

func (c conn) Write(b []byte) (n int, err error) {
	c.out.update(func() {
		if c.out.closed != nil {
			err = &net.OpError{Op: "write", Net: "tcp", Err: os.NewSyscallError("write", syscall.EPIPE)}
			return
		}
		n, err = c.out.unread.Write(b)
	})
	return n, err
}

func (c conn) Close() error {
	c.in.update(func() {
		c.in.unread.Reset()
		c.in.closed = net.ErrClosed
	})
	c.out.update(func() { c.out.closed = io.EOF })
	return nil
}

func (c conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.deadline = t })
	return nil
}

func (c conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c conn) SetWriteDeadline(time.Time) error { return nil }
func (c conn) LocalAddr() net.Addr              { return c.addr }
func (c conn) RemoteAddr() net.Addr             { return c.addr }
