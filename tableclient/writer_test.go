package tableclient_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var (
	errUnavailable = status.Error(codes.Unavailable, "the node is stopping")
	errTooLarge    = flightrpc.StatusError(codes.InvalidArgument, arrowbatch.ErrTooLarge.Error(), []flightrpc.Reason{{Code: flightrpc.ReasonTooLarge}})
)

// write returns a writer that has been given the batches, but not flushed.
func write(t *testing.T, server *fakeServer, options tableclient.WriterOptions, batches ...string) *tableclient.Writer {
	client, err := tableclient.Dial(server.address)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	writer, err := client.NewWriter(t.Context(), "t", options)
	require.NoError(t, err)
	for _, batch := range batches {
		require.NoError(t, writer.Write(arrowtest.Rows(t, numbers, batch)))
	}
	return writer
}

func TestUnacknowledgedBatchesGoToTheNewLeaderWithTheirSequenceNumbers(t *testing.T) {
	for _, failure := range []error{errUnavailable, flightrpc.Redirect(protocol.Bucket{Table: 1}, protocol.Node{})} {
		first := startFakeServer(t, nil, failure)
		second := startFakeServer(t)
		first.setLeader(second)
		writer := write(t, first, tableclient.WriterOptions{}, "[1]", "[2]", "[3]")
		require.NoError(t, writer.Close())
		require.Equal(t, []string{"epoch 0, sequence 1: [2]", "epoch 0, sequence 2: [3]"}, second.batches())
		require.EqualValues(t, 3, writer.Acknowledged())
	}
}

func TestOnceABucketHasRecoveredTheOthersAreResentTogether(t *testing.T) {
	var failed [3]atomic.Bool
	var resent atomic.Int32
	allResent := make(chan struct{})
	server := startFakeServer(t)
	server.setBuckets(3, func(bucket int32) error {
		if !failed[bucket].Swap(true) {
			return errUnavailable
		}
		switch resent.Add(1) {
		case 2:
			select {
			case <-allResent:
			case <-time.After(time.Minute):
				return status.Error(codes.Internal, "the third bucket waits for the second")
			}
		case 3:
			close(allResent)
		}
		return nil
	})
	writer := write(t, server, tableclient.WriterOptions{}, "[1] [2] [3] [4] [5] [6] [7] [8] [9] [10] [11] [12]")
	require.NoError(t, writer.Close())
	require.EqualValues(t, 3, resent.Load())
	require.EqualValues(t, 12, writer.Acknowledged())
}

func TestARefusalOfOneBucketDuringTheRecoveryOfAnotherEndsTheWriter(t *testing.T) {
	var batches [2]atomic.Int32
	server := startFakeServer(t)
	server.setBuckets(2, func(bucket int32) error {
		switch count := batches[bucket].Add(1); {
		case count > 1:
			return nil
		case bucket == 0:
			return errUnavailable
		}
		return status.Error(codes.PermissionDenied, "no right to write")
	})
	writer := write(t, server, tableclient.WriterOptions{}, "[1] [2] [3] [4] [5] [6] [7] [8] [9] [10] [11] [12]")
	require.Equal(t, codes.PermissionDenied, status.Code(writer.Close()))
	require.EqualValues(t, 1, batches[1].Load())
}

func TestABatchThatIsTooLargeIsHalvedAndLaterOnesAreRenumbered(t *testing.T) {
	server := startFakeServer(t, errTooLarge)
	require.NoError(t, write(t, server, tableclient.WriterOptions{}, "[1] [2]", "[3]").Close())
	require.Equal(t, []string{
		"epoch 0, sequence 0: [1] [2]", "epoch 0, sequence 0: [1]", "epoch 0, sequence 1: [2]", "epoch 0, sequence 2: [3]",
	}, server.batches())
}

func TestRenumberingAfterABrokenStreamTakesANewEpoch(t *testing.T) {
	server := startFakeServer(t, errUnavailable, errTooLarge)
	require.NoError(t, write(t, server, tableclient.WriterOptions{}, "[1] [2]").Close())
	require.Equal(t, []string{"epoch 1, sequence 0: [1]", "epoch 1, sequence 1: [2]"}, server.batches()[2:])
}

func TestARefusalIsNotRetriedAndEndsTheWriter(t *testing.T) {
	for _, refusal := range []error{errTooLarge, status.Error(codes.PermissionDenied, "no right to write")} {
		server := startFakeServer(t, nil, refusal)
		writer := write(t, server, tableclient.WriterOptions{}, "[1]", "[2]")
		for _, err := range []error{writer.Flush(), writer.Write(arrowtest.Rows(t, numbers, "[3]")), writer.Close()} {
			require.EqualError(t, err, status.Convert(refusal).Message())
			require.Equal(t, status.Code(refusal), status.Code(err))
		}
		require.Len(t, server.batches(), 2)
		require.EqualValues(t, 1, writer.Acknowledged())
	}
}

func TestRetriesEndAtTheRetryTimeout(t *testing.T) {
	server := startFakeServer(t, slices.Repeat([]error{errUnavailable}, 20)...)
	writer := write(t, server, tableclient.WriterOptions{RetryTimeout: time.Millisecond}, "[1]")
	require.Equal(t, codes.Unavailable, status.Code(writer.Close()))
	require.Zero(t, writer.Acknowledged())
}
