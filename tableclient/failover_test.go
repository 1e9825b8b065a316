package tableclient_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writeToHungNode flushes a batch to a node that never answers it. The other node then reports a takeover.
func writeToHungNode(t *testing.T, options tableclient.WriterOptions) (successor *fakeServer, flushed error) {
	hung, successor := startFakeServer(t), startFakeServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), flightrpc.CallTimeout/2)
	defer cancel()
	hung.setLeader(hung)
	hung.setBuckets(1, func(int32) error {
		successor.setLeader(successor)
		successor.mu.Lock()
		successor.nodes = flightrpc.Nodes{Down: []protocol.Node{{Address: hung.address}}}
		successor.mu.Unlock()
		<-ctx.Done()
		return ctx.Err()
	})
	client, err := tableclient.Dial(hung.address + "," + successor.address)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	w, err := client.NewWriter(ctx, "t", options)
	require.NoError(t, err)
	require.NoError(t, w.Write(arrowtest.Rows(t, numbers, "[1]")))
	return successor, w.Flush()
}

func TestAWriteLeavesAHungNodeOnceTheClusterHas(t *testing.T) {
	t.Parallel()
	successor, err := writeToHungNode(t, tableclient.WriterOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{"epoch 0, sequence 0: [1]"}, successor.batches(), "its number lets the bucket recognise the retry")
}

func TestTheErrorOfAHungNodeSaysWhatHappened(t *testing.T) {
	t.Parallel()
	_, err := writeToHungNode(t, tableclient.WriterOptions{RetryTimeout: -1})
	require.Equal(t, codes.Unavailable, status.Code(err))
	require.ErrorContains(t, err, "the cluster goes on without it); a read can be repeated, but a change may have been made")
}

func TestANewClientSkipsANodeThatDoesNotCompleteItsConnection(t *testing.T) {
	t.Parallel()
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, hung.Close()) }()
	client, err := tableclient.Dial(hung.Addr().String() + "," + startFakeServer(t).address)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second) // gRPC gives a connection up after 10
	defer cancel()
	_, err = client.DescribeTable(ctx, "t")
	require.NoError(t, err)
}
