package flightrpc

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// CallTimeout bounds an action, a lookup and the wait for one acknowledgement.
	CallTimeout = time.Minute
	// BufferBytes is the size of a connection's socket reads and writes.
	BufferBytes = 256 << 10
)

// ActionTimeout bounds an action. It is long for those that may have to read a whole table or bucket.
func ActionTimeout(name string) time.Duration {
	switch name {
	case ActionAlterTable, ActionCountRows, ActionSyncTable, ActionWriteLake:
		return time.Hour
	case ActionCheckRebuild, ActionCheckIngestionRebuild, ActionRepairTable, ActionRepairBucket,
		ActionPurgeTable, ActionPurgePart:
		return 24 * time.Hour
	case ActionCreateView, ActionCheckView, ActionAlterView, ActionVerifyView, ActionAwaitView:
		return 24 * time.Hour // they wait for SQL workers, whose statements have a limit of their own
	}
	return CallTimeout
}

// Pool holds one connection per node. It is safe for concurrent use.
type Pool struct {
	options func(protocol.Node) []grpc.DialOption
	index   atomic.Uint64 // the newest metadata index seen

	mu    sync.Mutex
	conns map[protocol.Node]*Conn // nil once closed
}

// NewPool returns a pool whose connections use the given options after the defaults.
func NewPool(options func(protocol.Node) []grpc.DialOption) *Pool {
	return &Pool{options: options, conns: map[protocol.Node]*Conn{}}
}

// Observe makes later calls wait until their node has applied the metadata log up to index.
func (p *Pool) Observe(index uint64) {
	for seen := p.index.Load(); seen < index && !p.index.CompareAndSwap(seen, index); {
		seen = p.index.Load()
	}
}

// Conn returns the connection to a node, which is established by its first call.
func (p *Pool) Conn(node protocol.Node) (*Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		return nil, status.Error(codes.Canceled, "the client is closed")
	}
	if c := p.conns[node]; c != nil {
		return c, nil
	}
	target := node.Address
	if !strings.Contains(target, ":/") {
		target = "passthrough:///" + target // the dialer resolves names
	}
	c := &Conn{pool: p, node: node}
	cc, err := grpc.NewClient(target, append([]grpc.DialOption{
		grpc.WithChainStreamInterceptor(c.intercept),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(Codec{}), grpc.MaxCallRecvMsgSize(protocol.MaxMessageBytes)),
		grpc.WithReadBufferSize(BufferBytes), grpc.WithWriteBufferSize(BufferBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 10 * time.Second,
		}),
	}, p.options(node)...)...)
	if err != nil {
		return nil, err
	}
	c.cc, c.flight = cc, flight.NewClientFromConn(cc, nil)
	p.conns[node] = c
	return c, nil
}

// Close ends all calls and connections.
func (p *Pool) Close() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		err = errors.Join(err, c.cc.Close())
	}
	p.conns = nil
	return err
}

// Conn is a connection to one node. It is safe for concurrent use and does not retry.
type Conn struct {
	pool     *Pool
	cc       *grpc.ClientConn
	flight   flight.Client
	node     protocol.Node
	activity activity

	mu      sync.Mutex
	lookups []*lookupStream // idle, the most recently used last
}

func (c *Conn) withIndex(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, MinAppliedIndexHeader, strconv.FormatUint(c.pool.index.Load(), 10))
}

// Action runs an action and decodes its result, unless that is nil.
func (c *Conn) Action(ctx context.Context, name string, body, result any) error {
	ctx, cancel := context.WithTimeout(ctx, ActionTimeout(name))
	defer cancel()
	stream, err := c.flight.DoAction(c.withIndex(ctx), &flight.Action{Type: name, Body: JSON(body)})
	if err != nil {
		return err
	}
	reply, err := stream.Recv()
	if header, _ := stream.Header(); len(header[AppliedIndexHeader]) > 0 {
		index, _ := strconv.ParseUint(header[AppliedIndexHeader][0], 10, 64)
		c.pool.Observe(index)
	}
	if err != nil {
		return err
	}
	if _, err := stream.Recv(); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	ReportFrom(ctx, reply.Body)
	if result == nil {
		return nil
	}
	return json.Unmarshal(reply.Body, result)
}

// StreamAction runs an action that has any number of results, and passes each to receive. Only ctx bounds it.
func (c *Conn) StreamAction(ctx context.Context, name string, body any, receive func([]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.flight.DoAction(c.withIndex(ctx), &flight.Action{Type: name, Body: JSON(body)})
	if err != nil {
		return err
	}
	for {
		result, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := receive(result.Body); err != nil {
			return err
		}
	}
}

// Scan starts a scan or tail, which ends with ctx. Its batches may have byte planes or packed columns.
func (c *Conn) Scan(ctx context.Context, ticket Scan) (flight.DataStreamReader, error) {
	ctx = metadata.AppendToOutgoingContext(ctx, AcceptCompressionHeader, "zstd", AcceptCompressionHeader, "planes", AcceptCompressionHeader, "packed")
	return c.flight.DoGet(c.withIndex(ctx), &flight.Ticket{Ticket: JSON(ticket)})
}
