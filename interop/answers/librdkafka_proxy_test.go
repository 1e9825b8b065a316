package answers

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// produceProxy stands before the nodes of a cluster, and hands Produce requests to the test while it is holding.
type produceProxy struct {
	addrs     []string
	endpoints map[string][]byte // a node's host and port as responses encode them, and those of its proxy
	isHolding atomic.Bool
	held      chan heldRequest
}

// heldRequest has not reached the node.
type heldRequest struct {
	frame        []byte
	client, node net.Conn
	answers      chan []byte // from the node, while the proxy is holding
}

func newProduceProxy(t *testing.T, nodes []string) *produceProxy {
	p := &produceProxy{endpoints: map[string][]byte{}, held: make(chan heldRequest, 5)}
	listeners := map[string]net.Listener{}
	for _, node := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.Close() })
		listeners[node] = l
		p.addrs = append(p.addrs, l.Addr().String())
		p.endpoints[string(endpoint(node))] = endpoint(l.Addr().String())
	}
	for node, l := range listeners {
		go func() {
			for client, err := l.Accept(); err == nil; client, err = l.Accept() {
				go p.serve(client, node)
			}
		}()
	}
	return p
}

func endpoint(addr string) []byte {
	parsed := netip.MustParseAddrPort(addr)
	return binary.BigEndian.AppendUint32([]byte(parsed.Addr().String()), uint32(parsed.Port()))
}

func (p *produceProxy) serve(client net.Conn, addr string) {
	defer func() { _ = client.Close() }()
	node, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer func() { _ = node.Close() }()
	var hasHeld atomic.Bool
	answers := make(chan []byte, 5)
	go func() {
		defer func() { _ = client.Close() }()
		for frame := nextFrame(node); frame != nil; frame = nextFrame(node) {
			for original, proxied := range p.endpoints {
				frame = bytes.ReplaceAll(frame, []byte(original), proxied)
			}
			if hasHeld.Load() {
				answers <- frame
			} else {
				_, _ = client.Write(frame)
			}
		}
	}()
	for frame := nextFrame(client); frame != nil; frame = nextFrame(client) {
		isProduce := binary.BigEndian.Uint16(frame[4:]) == 0
		if isProduce && p.isHolding.Load() {
			hasHeld.Store(true)
			p.held <- heldRequest{frame: frame, client: client, node: node, answers: answers}
		} else if !hasHeld.Load() { // the test ends a connection on which it has held requests
			_, _ = node.Write(frame)
		}
	}
}

// nextFrame returns a request or response with its length, or nil at the end of the connection.
func nextFrame(r io.Reader) []byte {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	if _, err := io.ReadFull(r, frame[4:]); err != nil {
		return nil
	}
	return frame
}

// pass sends the request to the node, and returns the answer without giving it to the client.
func (r heldRequest) pass(t *testing.T) []byte {
	_, err := r.node.Write(r.frame)
	require.NoError(t, err)
	return <-r.answers
}

// end gives the client an answer, and then the end of the connection.
func (r heldRequest) end(t *testing.T, answer []byte) {
	_, err := r.client.Write(answer)
	require.NoError(t, err)
	require.NoError(t, r.client.(*net.TCPConn).CloseWrite())
}
