package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// SaysReady asks /readyz over a new connection, as a load balancer would.
func (n *Node) SaysReady(ctx context.Context, timeout time.Duration) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr()+"/readyz", nil)
	if err != nil {
		return false
	}
	request.Close = true
	response, err := (&http.Client{Timeout: timeout}).Do(request)
	if err != nil {
		return false
	}
	_ = response.Body.Close() // the status says enough
	return response.StatusCode == http.StatusOK
}

// Scan reads all buckets of a table through this node, over a new connection. The table must have the numeric column n.
func (n *Node) Scan(ctx context.Context, timeout time.Duration, table string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	pool := flightrpc.NewPool(func(protocol.Node) []grpc.DialOption { return nil })
	defer func() { _ = pool.Close() }()
	conn, err := pool.Conn(protocol.Node{Address: n.FlightAddr()})
	if err != nil {
		return err
	}
	stream, err := conn.Query(ctx, fmt.Sprintf(`select n from "%s"`, table), false)
	for err == nil {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return fmt.Errorf("node %d: %w", n.ID, err)
}
