package broker

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
)

// tagEcho is a coordinator whose answers show the tagged fields that it was given.
type tagEcho struct {
	oneTransaction
	markers chan partition.Marker
}

func (e tagEcho) WriteMarkers(_ context.Context, m partition.Marker, partitions []txn.Partition) []error {
	e.markers <- m
	return make([]error, len(partitions))
}

func (tagEcho) DurableProducers(_ context.Context, _ txn.Partition, below int64) ([]partition.Producer, error) {
	return []partition.Producer{{TxnStart: below}}, nil
}

func (tagEcho) ListShards(_ context.Context, wanted []byte) ([]txn.Record, error) {
	return []txn.Record{{ID: string(wanted), State: &txn.State{}}}, nil
}

func TestTheTagsThatReplaceALostMarkerReachTheCoordinator(t *testing.T) {
	r := newRig(t)
	r.topic("t", 1, nil)
	echo := tagEcho{markers: make(chan partition.Marker, 1)}
	r.server.options.Transactions = echo
	c, offset := r.dial(), binary.AppendVarint(nil, 300)

	write := &kmsg.WriteTxnMarkersRequest{Version: 2, Markers: make([]kmsg.WriteTxnMarkersRequestMarker, 1)}
	write.Markers[0].UnknownTags.Set(kafkaext.OpenedBelowTag, offset)
	do[*kmsg.WriteTxnMarkersResponse](c, write)
	require.Equal(t, partition.Marker{OpenedBelow: 300}, <-echo.markers)

	describe := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	describe.UnknownTags.Set(kafkaext.OpenedBelowTag, offset)
	producers := do[*kmsg.DescribeProducersResponse](c, describe).Topics[0].Partitions[0].ActiveProducers
	require.Len(t, producers, 1)
	require.EqualValues(t, 300, producers[0].CurrentTxnStartOffset)

	list := &kmsg.ListTransactionsRequest{}
	list.UnknownTags.Set(kafkaext.ShardsTag, []byte{0, 1})
	require.Equal(t, "\x00\x01", do[*kmsg.ListTransactionsResponse](c, list).TransactionStates[0].TransactionalID)
}
