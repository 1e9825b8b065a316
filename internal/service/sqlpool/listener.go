package sqlpool

import (
	"context"
	"net"
	"sync"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// listener passes the connections that workers have opened to the Flight server.
type listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newListener() *listener {
	return &listener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements [net.Listener].
func (*listener) Addr() net.Addr { return &net.UnixAddr{Name: "SQL workers", Net: "unix"} }

// admit passes on the first connection of a worker's socket, and closes the socket.
func (l *listener) admit(socket net.Listener, w *worker) {
	conn, err := socket.Accept()
	_ = socket.Close() // start may have closed it
	if err != nil {
		return
	}
	select {
	case l.conns <- workerConn{conn, w}:
	case <-w.life.Done():
		_ = conn.Close() // nobody has used it
	}
}

type workerConn struct {
	net.Conn
	worker *worker
}

// RemoteAddr implements [net.Conn].
func (c workerConn) RemoteAddr() net.Addr {
	return auth.Delegate{Caller: func() context.Context {
		if ctx := c.worker.caller.Load(); ctx != nil {
			return *ctx
		}
		return nil
	}}
}

// Close ends the worker too, since it cannot connect again.
func (c workerConn) Close() error {
	c.worker.stop()
	return c.Conn.Close()
}
