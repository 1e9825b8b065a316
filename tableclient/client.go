// Package tableclient is the Go client for Tidemark's tables. It speaks Arrow Flight, follows the leaders of buckets,
// and writes each row exactly once across retries.
//
// Tables are named "table" or "database.table"; "kafka.TOPIC" reads a topic. Errors from the server carry a gRPC code,
// which [status.Code] returns. Record batches that the client returns live on the Go heap, so releasing them is optional.
//
// A node that hangs closes no connection. So while a call waits, the client asks other nodes whether that one has been fenced.
package tableclient

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// DefaultRetryTimeout is how long an operation on a bucket is retried while its leader is unavailable, and a wait for a capture,
// view or rebuild while no node answers.
const DefaultRetryTimeout = time.Minute

// Client is a connection to a server or cluster. It is safe for concurrent use.
type Client struct {
	pool *flightrpc.Pool
	life context.Context // ends with Close
	end  context.CancelFunc

	mu      sync.Mutex
	nodes   []string          // known addresses, the last one that answered first
	leaders map[string]string // address by bucket
}

// Dial returns a client for a HOST:PORT, or several separated by commas. It connects on the first call, in plaintext
// unless the options have transport credentials.
func Dial(address string, options ...grpc.DialOption) (*Client, error) {
	c := &Client{
		pool:    flightrpc.NewPool(func(protocol.Node) []grpc.DialOption { return options }),
		leaders: map[string]string{},
	}
	addresses := strings.Split(address, ",")
	if _, err := c.conn(addresses[0]); err != nil {
		return nil, err
	}
	c.life, c.end = context.WithCancel(context.Background())
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range addresses {
		c.addNode(address)
	}
	return c, nil
}

// Close ends all calls, also those of readers and writers.
func (c *Client) Close() error {
	c.end()
	return c.pool.Close()
}

func (c *Client) conn(address string) (*flightrpc.Conn, error) {
	return c.pool.Conn(protocol.Node{Address: address})
}

func (c *Client) action(ctx context.Context, name string, body, result any) (address string, err error) {
	return c.anyNode(ctx, func(conn *flightrpc.Conn) error { return conn.Action(ctx, name, body, result) })
}

func actionResult[Result any](ctx context.Context, c *Client, action string, body any) (*Result, error) {
	var result Result
	if _, err := c.action(ctx, action, body, &result); err != nil {
		return nil, err
	}
	return &result, nil
}

// retriedResult is actionResult for an action that waits for a job, and may be repeated after a restart or failover.
func retriedResult[Result any](ctx context.Context, c *Client, action string, body any) (result *Result, err error) {
	err = retry(ctx, DefaultRetryTimeout, func() (err error) {
		result, err = actionResult[Result](ctx, c, action, body)
		return err
	})
	return result, err
}

// learn records a leader as the node at the address reported it.
func (c *Client) learn(bucket protocol.Bucket, leader protocol.Node, address string) string {
	if leader.Address != "" {
		address = leader.Address
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaders[bucket.String()] = address
	c.addNode(address)
	return address
}

// onLeader makes one attempt at a bucket's leader, which is looked up again after a failure.
func (c *Client) onLeader(ctx context.Context, bucket protocol.Bucket, call func(*flightrpc.Conn) error) error {
	c.mu.Lock()
	address, known := c.leaders[bucket.String()]
	c.mu.Unlock()
	if !known {
		var leader protocol.Node
		from, err := c.action(ctx, flightrpc.ActionFindLeader, flightrpc.OnBucket{Bucket: bucket}, &leader)
		if err != nil {
			return err
		}
		address = c.learn(bucket, leader, from)
	}
	conn, err := c.conn(address)
	if err == nil {
		err = call(conn)
	}
	if flightrpc.Retriable(err) {
		c.forget(bucket)
	}
	return err
}

func (c *Client) forget(bucket protocol.Bucket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.leaders, bucket.String())
}

// retry is [flightrpc.Retry] with the server's message as its error.
func retry(ctx context.Context, timeout time.Duration, attempt func() error) error {
	return plain(flightrpc.Retry(ctx, timeout, attempt))
}

// statusError prints as the server's message alone.
type statusError struct{ status *status.Status }

func (e statusError) Error() string              { return e.status.Message() }
func (e statusError) GRPCStatus() *status.Status { return e.status }

func plain(err error) error {
	if s, ok := status.FromError(err); ok && err != nil {
		return statusError{s}
	}
	return err
}

func invalid(message string) error { return statusError{status.New(codes.InvalidArgument, message)} }
