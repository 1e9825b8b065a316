package cloudstore

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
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

// transport returns one for GCS or Azure. Azure's own keeps 10 idle connections, so that every burst would connect anew. Google's
// uses HTTP/2, over which a hedge would share its connection with the slow request.
func (c *connections) transport() *http.Transport {
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: c.track(dial), Protocols: new(http.Protocols),
		MaxIdleConns: idleConnections, MaxIdleConnsPerHost: idleConnections,
		IdleConnTimeout: 90 * time.Second, TLSHandshakeTimeout: 10 * time.Second, ExpectContinueTimeout: time.Second,
	}
	t.Protocols.SetHTTP1(true)
	return t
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
