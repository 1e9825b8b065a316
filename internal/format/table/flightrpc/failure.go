package flightrpc

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// ActionListNodes returns [Nodes]. Releases before 0.7.0 lack it.
	ActionListNodes = "list_nodes"
	// NodeIDHeader names the node of a cluster that responds. A client may know that node under any address.
	NodeIDHeader = "tidemark-node-id"
)

// Nodes are the nodes of a cluster. Down has those that have stopped, or whose work the others have taken over.
type Nodes struct {
	Live []protocol.Node `json:"live"`
	Down []protocol.Node `json:"down"`
}

// activity is what the calls of a connection have received.
type activity struct {
	waiting  atomic.Int64          // sends and receives in progress
	quiet    atomic.Bool           // a call was waiting at the last look, and nothing has arrived since
	nodeID   atomic.Pointer[int32] // nil until a response has named it
	isClosed atomic.Bool           // by Pool.CloseDown
}

// Silent returns the connections on which calls have waited in vain since its last call. It is for one goroutine.
func (p *Pool) Silent() (silent []*Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		isWaiting := c.activity.waiting.Load() > 0
		wasQuiet := c.activity.quiet.Swap(isWaiting)
		if isWaiting && wasQuiet {
			silent = append(silent, c)
		}
	}
	return silent
}

// CloseDown closes a connection if its node is down, and reports whether it did. Its calls then fail with UNAVAILABLE, and the pool
// makes a new connection for later ones.
func (p *Pool) CloseDown(c *Conn, nodes Nodes) bool {
	isSame := func(n protocol.Node) bool { return n.Address == c.node.Address }
	if id := c.activity.nodeID.Load(); id != nil {
		isSame = func(n protocol.Node) bool { return n.ID == *id }
	}
	if !slices.ContainsFunc(nodes.Down, isSame) || slices.ContainsFunc(nodes.Live, isSame) {
		return false
	}
	p.mu.Lock()
	if p.conns[c.node] == c {
		delete(p.conns, c.node)
	}
	p.mu.Unlock()
	c.activity.isClosed.Store(true)
	_ = c.cc.Close() // it fails only if it was closed before
	return true
}

// Address returns the address that was dialed.
func (c *Conn) Address() string { return c.node.Address }

// Connect waits until the connection is established or has failed, at most for the timeout. The attempt goes on after that.
func (c *Conn) Connect(ctx context.Context, timeout time.Duration) connectivity.State {
	state := c.cc.GetState()
	if state == connectivity.Ready {
		return state
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for state == connectivity.Idle || state == connectivity.Connecting {
		c.cc.Connect()
		if !c.cc.WaitForStateChange(ctx, state) {
			return connectivity.Connecting
		}
		state = c.cc.GetState()
	}
	return state
}

// intercept records the activity of a call, and explains the errors of its connection.
func (c *Conn) intercept(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	c.activity.waiting.Add(1)
	defer c.activity.waiting.Add(-1)
	stream, err := open(ctx, desc, cc, method, options...)
	if err == nil {
		return &watchedStream{ClientStream: stream, conn: c}, nil
	}
	if cause := c.connectionFailure(err); cause != "" {
		err = status.Errorf(codes.Unavailable, "cannot reach the node at %s (%s); nothing was sent, so try again", c.node.Address, cause)
	}
	return nil, err
}

// transportErrors begin gRPC's own messages for a connection that has failed. It has no other way to tell those from a server's.
var transportErrors = []string{"connection error: ", "error reading from server: ", "closing transport due to: ", "transport is closing"}

// connectionFailure returns why the connection has failed, or "" if an error has another cause.
func (c *Conn) connectionFailure(err error) string {
	s, isStatus := status.FromError(err)
	switch {
	case !isStatus:
		return ""
	case c.activity.isClosed.Load() && (s.Code() == codes.Canceled || s.Code() == codes.Unavailable):
		return "it does not answer, and the cluster goes on without it"
	case s.Code() != codes.Unavailable:
		return ""
	}
	for _, prefix := range transportErrors {
		if strings.HasPrefix(s.Message(), prefix) {
			return rootCause(s.Message())
		}
	}
	return ""
}

// rootCause removes the words that gRPC puts around an error of the network.
func rootCause(message string) string {
	if quoted, found := strings.CutPrefix(message, "connection error: desc = "); found {
		if text, err := strconv.Unquote(quoted); err == nil {
			message = text
		}
	}
	for _, prefix := range []string{"transport: ", "Error while dialing: ", "error reading from server: "} {
		message = strings.TrimPrefix(message, prefix)
	}
	if message == "EOF" {
		return "it closed the connection"
	}
	return message
}

type watchedStream struct {
	grpc.ClientStream
	conn        *Conn
	hasReceived bool
}

func (s *watchedStream) SendMsg(m any) error {
	s.conn.activity.waiting.Add(1)
	defer s.conn.activity.waiting.Add(-1)
	return s.explain(s.ClientStream.SendMsg(m))
}

func (s *watchedStream) RecvMsg(m any) error {
	a := &s.conn.activity
	a.waiting.Add(1)
	defer a.waiting.Add(-1)
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return s.explain(err)
	}
	a.quiet.Store(false)
	if !s.hasReceived {
		s.hasReceived = true
		s.noteNodeID()
	}
	return nil
}

func (s *watchedStream) noteNodeID() {
	header, _ := s.Header() // it precedes the first message
	for _, text := range header[NodeIDHeader] {
		if id, err := strconv.ParseInt(text, 10, 32); err == nil {
			s.conn.activity.nodeID.Store(new(int32(id)))
		}
	}
}

func (s *watchedStream) explain(err error) error {
	if err == nil {
		return nil
	}
	cause := s.conn.connectionFailure(err)
	if cause == "" {
		return err
	}
	return status.Errorf(codes.Unavailable, "lost the connection to the node at %s (%s)%s", s.conn.node.Address, cause, UnknownOutcome)
}

// UnknownOutcome ends the error of a lost connection, also in the Python package. A caller that knows the outcome leaves it out.
const UnknownOutcome = "; a read can be repeated, but a change may have been made"
