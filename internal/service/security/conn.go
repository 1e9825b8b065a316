package security

import (
	"crypto/tls"
	"net"
	"sync"
)

// peekedConn is a connection whose first byte was read already.
type peekedConn struct {
	net.Conn
	peeked []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.peeked) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.peeked)
	c.peeked = c.peeked[n:]
	return n, nil
}

// Socket returns the connection underneath, which may be written to directly, as by sendfile.
func (c *peekedConn) Socket() net.Conn { return c.Conn }

const (
	tlsRecordBytes = 16 << 10
	batchBytes     = 128 << 10
)

var batchBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, batchBytes+tlsRecordBytes)) }}

// tlsConn sends the records of a large write in few system calls. crypto/tls makes one for every 16 KiB, which costs more than
// the encryption.
type tlsConn struct {
	*tls.Conn
	socket  *batchingConn
	writing sync.Mutex
}

func newTLSConn(nc net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, config *tls.Config) *tlsConn {
	socket := &batchingConn{Conn: nc}
	return &tlsConn{Conn: side(socket, config), socket: socket}
}

func (c *tlsConn) Write(b []byte) (written int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if len(b) <= tlsRecordBytes {
		return c.Conn.Write(b)
	}
	for written < len(b) {
		c.socket.hold()
		n, err := c.Conn.Write(b[written:min(written+batchBytes, len(b))])
		if flushErr := c.socket.flush(); err == nil {
			err = flushErr
		}
		if err != nil {
			return written, err
		}
		written += n
	}
	return written, nil
}

// Close closes the socket without a close_notify alert, whose write could block. Kafka and HTTP/2 frames carry their lengths,
// so truncation is detected without it.
func (c *tlsConn) Close() error { return c.socket.Close() }

// batchingConn collects what is written between hold and flush.
type batchingConn struct {
	net.Conn
	mu   sync.Mutex // TLS also writes from Read, to answer key updates
	held *[]byte
}

func (c *batchingConn) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = batchBuffers.Get().(*[]byte)
	*c.held = (*c.held)[:0]
}

func (c *batchingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held == nil {
		return c.Conn.Write(b)
	}
	*c.held = append(*c.held, b...)
	return len(b), nil
}

func (c *batchingConn) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.Conn.Write(*c.held)
	batchBuffers.Put(c.held)
	c.held = nil
	return err
}
