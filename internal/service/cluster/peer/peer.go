// Package peer sends Kafka requests to the other nodes of a cluster. Unlike a general client it takes addresses from the
// metadata log, negotiates nothing and never retries.
package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const (
	// defaultTimeout bounds the wait for a connection, the sending of a request, and each pause in its response.
	defaultTimeout = 30 * time.Second
	maxIdle        = 16 // connections per node
	maxIdleTime    = 30 * time.Second
	aliveInterval  = 200 * time.Millisecond
	// readChunk is how much of an announced response is allocated before its bytes arrive.
	readChunk = 16 << 20
)

// ErrUnavailable says that a node is unknown or not alive.
var ErrUnavailable = errors.New("the node is not available")

// DialFunc opens a connection to a listener of a node.
type DialFunc = func(ctx context.Context, node int32, addr string) (net.Conn, error)

// Client is a pool of connections to other nodes. It is safe for concurrent use.
type Client struct {
	// Dial is the function that [New] was given.
	Dial DialFunc

	self      int32
	view      func() *meta.State
	formatter *kmsg.RequestFormatter

	mu   sync.Mutex
	idle map[int32][]*Conn // nil once closed
}

// New returns a client without connections. The caller closes it.
func New(self int32, view func() *meta.State, dial DialFunc) *Client {
	return &Client{
		Dial:      dial,
		self:      self,
		view:      view,
		formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(fmt.Sprint(auth.NodeClientID, self))),
		idle:      map[int32][]*Conn{},
	}
}

// Request sends req in the version that it has, on a connection that no other request uses meanwhile. After an error the
// request may or may not have been executed.
func (c *Client) Request(ctx context.Context, node int32, req kmsg.Request) (resp kmsg.Response, err error) {
	ctx, cancel := c.whileAlive(ctx, node)
	defer cancel(nil)
	conn := c.take(node)
	if conn == nil {
		if conn, err = c.Connect(ctx, node); err != nil {
			return nil, err
		}
	}
	if resp, err = conn.Request(ctx, req); err != nil {
		return nil, err
	}
	conn.buf, conn.idleSince = nil, time.Now() // the response owns the buffer
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle == nil || len(c.idle[node]) >= maxIdle {
		conn.Close()
	} else {
		c.idle[node] = append(c.idle[node], conn)
	}
	return resp, nil
}

// At returns a way to send requests to one node, as by [Client.Request].
func (c *Client) At(node int32) kmsg.Requestor { return requestor{client: c, node: node} }

type requestor struct {
	client *Client
	node   int32
}

func (r requestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return r.client.Request(ctx, r.node, req)
}

// whileAlive returns a context that ends once the node's current process is fenced, or this one for a broken link to it.
// A node that hangs closes no connection.
func (c *Client) whileAlive(ctx context.Context, node int32) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	asked, _ := c.view().Broker(node)
	slow := time.AfterFunc(aliveInterval, func() {
		for ticks := time.Tick(aliveInterval); ctx.Err() == nil; {
			if b, _ := c.view().Broker(node); !b.Alive() || b.Epoch != asked.Epoch {
				cancel(ErrUnavailable)
			} else if c.isCutOff(node) {
				cancel(errCutOff)
			}
			select {
			case <-ticks:
			case <-ctx.Done():
			}
		}
	})
	return ctx, func(cause error) { slow.Stop(); cancel(cause) }
}

var errCutOff = fmt.Errorf("%w from this one, which is fenced; try another", ErrUnavailable)

func (c *Client) isCutOff(node int32) bool {
	view := c.view()
	if own, _ := view.Broker(c.self); own.State != meta.BrokerFenced {
		return false
	}
	return slices.ContainsFunc(placement.BrokenLinks(view), func(l placement.Link) bool { return l.From == c.self && l.To == node })
}

// DialWhileAlive is Dial for other protocols: the connection is closed once the node's current process is fenced.
func (c *Client) DialWhileAlive(ctx context.Context, node int32, addr string) (net.Conn, error) {
	alive, end := c.whileAlive(context.Background(), node)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(alive, cancel)()
	nc, err := c.Dial(ctx, node, addr)
	if err != nil {
		err = explainFenced(alive, err)
		end(nil)
		return nil, err
	}
	context.AfterFunc(alive, func() { _ = nc.Close() })
	return watchedConn{Conn: nc, alive: alive, end: end}, nil
}

// DialKafka is [Client.DialWhileAlive] for the Kafka listener of a live node, for a caller that has several requests in flight.
func (c *Client) DialKafka(ctx context.Context, node int32) (net.Conn, error) {
	b, ok := c.view().Broker(node)
	if !ok || !b.Alive() {
		return nil, fmt.Errorf("node %d: %w", node, ErrUnavailable)
	}
	return c.DialWhileAlive(ctx, node, b.Kafka[0])
}

// watchedConn stops watching its node when it is closed.
type watchedConn struct {
	net.Conn
	alive context.Context
	end   context.CancelCauseFunc
}

var errFenced = errors.New("it does not answer, and the cluster goes on without it")

// explainFenced replaces the error of a connection that was closed because its node was fenced.
func explainFenced(alive context.Context, err error) error {
	switch cause := context.Cause(alive); {
	case err == nil:
	case errors.Is(cause, errCutOff):
		return cause
	case errors.Is(cause, ErrUnavailable):
		return errFenced
	}
	return err
}

func (c watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	return n, explainFenced(c.alive, err)
}

func (c watchedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	return n, explainFenced(c.alive, err)
}

func (c watchedConn) Close() error {
	defer c.end(nil)
	return c.Conn.Close()
}

// take returns a pooled connection to the node's current process, or nil.
func (c *Client) take(node int32) *Conn {
	b, _ := c.view().Broker(node)
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := len(c.idle[node]); n > 0; n-- {
		conn := c.idle[node][n-1]
		c.idle[node] = c.idle[node][:n-1]
		if b.Alive() && conn.epoch == b.Epoch && time.Since(conn.idleSince) < maxIdleTime {
			return conn
		}
		conn.Close()
	}
	return nil
}

// Connect opens a connection outside the pool. The caller closes it.
func (c *Client) Connect(ctx context.Context, node int32) (*Conn, error) {
	b, ok := c.view().Broker(node)
	if !ok || !b.Alive() {
		return nil, fmt.Errorf("node %d: %w", node, ErrUnavailable)
	}
	return c.ConnectTo(ctx, b)
}

// ConnectTo is [Client.Connect] for a process that may be fenced.
func (c *Client) ConnectTo(ctx context.Context, b meta.Broker) (*Conn, error) {
	node := b.ID
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	nc, err := c.Dial(ctx, node, b.Kafka[0])
	if err != nil {
		return nil, fmt.Errorf("node %d: %w", node, err)
	}
	return &Conn{nc: nc, node: node, epoch: b.Epoch, formatter: c.formatter}, nil
}

// Close closes the pooled connections.
func (c *Client) Close(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conns := range c.idle {
		for _, conn := range conns {
			conn.Close()
		}
	}
	c.idle = nil
	return nil
}

// Conn is a connection to one node, for one goroutine.
type Conn struct {
	nc          net.Conn
	node        int32
	epoch       uint64
	formatter   *kmsg.RequestFormatter
	correlation int32
	buf         []byte
	idleSince   time.Time
}

// UseBuffer has requests and responses that fit use the caller's memory, which must stay valid until the last response is unused.
func (c *Conn) UseBuffer(memory []byte) { c.buf = memory[:0] }

// Request sends req and waits for the response, whose byte slices are valid until the next request. An error closes the
// connection.
func (c *Conn) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	stop := context.AfterFunc(ctx, c.Close)
	resp, err := c.exchange(req)
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("%s request to node %d: %w", kmsg.NameForKey(req.Key()), c.node, err)
	}
	return resp, nil
}

func (c *Conn) exchange(req kmsg.Request) (kmsg.Response, error) {
	if err := c.nc.SetDeadline(time.Now().Add(defaultTimeout)); err != nil {
		return nil, err
	}
	c.correlation++
	c.buf = c.formatter.AppendRequest(c.buf[:0], req, c.correlation)
	if _, err := c.nc.Write(c.buf); err != nil {
		return nil, err
	}
	var header [8]byte
	if _, err := io.ReadFull(c.nc, header[:]); err != nil {
		return nil, err
	}
	size := int(int32(binary.BigEndian.Uint32(header[:]))) - 4
	if size < 1 || int32(binary.BigEndian.Uint32(header[4:])) != c.correlation {
		return nil, errors.New("the reply is not a Kafka response")
	}
	for c.buf = c.buf[:0]; len(c.buf) < size; {
		have, more := len(c.buf), min(size-len(c.buf), readChunk)
		if have+more > cap(c.buf) { // at least doubled, so that responses that grow slowly leave little garbage
			c.buf = append(make([]byte, 0, max(have+more, min(2*cap(c.buf), readChunk))), c.buf...)
		}
		c.buf = c.buf[:have+more]
		if _, err := io.ReadFull(steadyReader{c.nc}, c.buf[have:]); err != nil {
			return nil, err
		}
	}
	resp, body := req.ResponseKind(), c.buf
	if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
		if body[0] != 0 {
			return nil, errors.New("unexpected tagged fields in the response header")
		}
		body = body[1:]
	}
	return resp, resp.ReadFrom(body)
}

// steadyReader moves the deadline with each read, so that a large response can cross a slow link.
type steadyReader struct{ nc net.Conn }

func (r steadyReader) Read(p []byte) (int, error) {
	if err := r.nc.SetReadDeadline(time.Now().Add(defaultTimeout)); err != nil {
		return 0, err
	}
	return r.nc.Read(p)
}

// AwaitClose returns when the node closes the connection, or ctx ends. No request may follow.
func (c *Conn) AwaitClose(ctx context.Context) {
	defer context.AfterFunc(ctx, c.Close)()
	if c.nc.SetDeadline(time.Time{}) == nil {
		_, _ = c.nc.Read(make([]byte, 1)) // a node sends nothing unasked
	}
}

// Close closes the connection. It may be called more than once.
func (c *Conn) Close() { _ = c.nc.Close() }
