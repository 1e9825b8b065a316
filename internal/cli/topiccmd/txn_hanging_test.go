package topiccmd

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// cluster has a partition with open transactions of three producers, each at ten times its id. The coordinator knows that of
// producer 1. Producer 2 hangs. Producer 3 begins a new transaction between any two requests.
func cluster(t *testing.T) (client *kgo.Client, aborted <-chan kmsg.Request) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	require.NoError(t, err)
	t.Cleanup(server.Close)
	writes := make(chan kmsg.Request, 10)
	var described int64
	server.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		server.KeepControl()
		resp := req.ResponseKind()
		switch resp := resp.(type) {
		case *kmsg.DescribeProducersResponse:
			resp.Topics = []kmsg.DescribeProducersResponseTopic{{Topic: "orders", Partitions: []kmsg.DescribeProducersResponseTopicPartition{{
				ActiveProducers: []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					{ProducerID: 1, CurrentTxnStartOffset: 10}, {ProducerID: 2, ProducerEpoch: 6, CoordinatorEpoch: -1, CurrentTxnStartOffset: 20},
					{ProducerID: 3, CurrentTxnStartOffset: 30 + described}, {ProducerID: 4, CurrentTxnStartOffset: -1},
				},
			}}}}
			described++
		case *kmsg.ListTransactionsResponse:
			resp.TransactionStates = []kmsg.ListTransactionsResponseTransactionState{{TransactionalID: "live", ProducerID: 1}}
		case *kmsg.DescribeTransactionsResponse:
			id := req.(*kmsg.DescribeTransactionsRequest).TransactionalIDs[0]
			resp.TransactionStates = []kmsg.DescribeTransactionsResponseTransactionState{{
				TransactionalID: id, ProducerID: 1, State: map[string]string{"live": "Ongoing", "done": "CompleteCommit"}[id],
				Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: "orders", Partitions: []int32{0}}},
			}}
		case *kmsg.WriteTxnMarkersResponse, *kmsg.EndTxnResponse:
			writes <- req
		default:
			return nil, nil, false
		}
		return resp, nil, true
	})
	client, err = kgo.NewClient(kgo.SeedBrokers(server.ListenAddrs()...))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client, writes
}

func TestOnlyATransactionThatStaysOpenWithoutACoordinatorHangs(t *testing.T) {
	client, _ := cluster(t)
	hanging, err := findHanging(t.Context(), kadm.NewClient(client), kadm.TopicsSet{"orders": {0: {}}})
	require.NoError(t, err)
	require.Equal(t, []openTransaction{{Topic: "orders", FirstOffset: 20, ProducerID: 2, Epoch: 6, CoordinatorEpoch: -1}}, hanging)
}

func TestAMarkerIsWrittenOnlyForAHangingTransaction(t *testing.T) {
	client, aborted := cluster(t)
	admin := kadm.NewClient(client)
	require.ErrorContains(t, abortHanging(t.Context(), admin, openTransaction{Topic: "orders", FirstOffset: 10}), "no hanging transaction")
	require.Empty(t, aborted)
	require.NoError(t, abortHanging(t.Context(), admin, openTransaction{Topic: "orders", FirstOffset: 20}))
	require.Len(t, aborted, 1)
	marker := (<-aborted).(*kmsg.WriteTxnMarkersRequest).Markers[0]
	require.Equal(t, []any{int64(2), int16(6), int32(0), false}, []any{marker.ProducerID, marker.ProducerEpoch, marker.CoordinatorEpoch, marker.Committed})
}

func TestOnlyAnOpenTransactionIsAbortedByItsID(t *testing.T) {
	client, aborted := cluster(t)
	require.ErrorContains(t, abort(t.Context(), client, "done"), "its state is CompleteCommit")
	require.NoError(t, abort(t.Context(), client, "live"))
	require.Len(t, aborted, 1)
	require.False(t, (<-aborted).(*kmsg.EndTxnRequest).Commit)
}
