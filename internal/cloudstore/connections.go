package cloudstore

import (
	"context"
	"net"
	"sync"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connections are the open sockets of a client. The AWS SDK has no call that closes its own. The zero value has none.
type connections struct {
	mu     sync.Mutex
	open   map[net.Conn]bool
	closed bool
}

// track returns a dial function whose connections end with close.
func (c *connections) track(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.closed { // a dial can outlast its request
			_ = conn.Close()
			return nil, net.ErrClosed
		}
		if c.open == nil {
			c.open = map[net.Conn]bool{}
		}
		c.open[conn] = true
		return &trackedConn{Conn: conn, owner: c}, nil
	}
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for conn := range c.open {
		_ = conn.Close() // the transport may just have closed it
	}
}

type trackedConn struct {
	net.Conn
	owner *connections
}

func (c *trackedConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.open, c.Conn)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}
