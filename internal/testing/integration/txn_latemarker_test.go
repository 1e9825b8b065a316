package integration

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// markerNetwork keeps a copy of the first WriteTxnMarkers request to each node, which gets no answer.
type markerNetwork struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	mu     sync.Mutex
	copies map[string][]byte // by address
}

type markerConn struct {
	net.Conn
	network *markerNetwork
	address string
}

func (n *markerNetwork) connect(ctx context.Context, kind, address string) (net.Conn, error) {
	conn, err := n.dial(ctx, kind, address)
	if err != nil {
		return nil, err
	}
	return markerConn{Conn: conn, network: n, address: address}, nil
}

func (c markerConn) Write(request []byte) (int, error) {
	if len(request) < 6 || kmsg.Key(binary.BigEndian.Uint16(request[4:])) != kmsg.WriteTxnMarkers {
		return c.Conn.Write(request)
	}
	n := c.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.copies[c.address] == nil {
		n.copies[c.address] = slices.Clone(request)
		return len(request), nil
	}
	return c.Conn.Write(request)
}

// deliver sends the copies, and waits for their answers.
func (n *markerNetwork) deliver(t *testing.T) {
	n.mu.Lock()
	copies := n.copies
	n.mu.Unlock()
	require.Len(t, copies, 2, "both other nodes were sent a marker")
	for address, request := range copies {
		conn, err := n.dial(t.Context(), "tcp", address)
		require.NoError(t, err)
		_, err = conn.Write(request)
		require.NoError(t, err)
		_, err = io.ReadFull(conn, make([]byte, 4))
		require.NoError(t, err)
		require.NoError(t, conn.Close())
	}
}

func TestTxn_ALateMarkerDoesNotEndTheProducersNextTransaction(t *testing.T) {
	nodetest.OnEachStorage(t, func(t *testing.T, storage nodetest.Storage) {
		simulation.Run(t, func(t *testing.T) {
			held := &markerNetwork{dial: network.Dial, copies: map[string][]byte{}}
			network.Dial = held.connect
			testLateMarker(t, storage, held)
		})
	})
}

// Every node leads a partition of the topic and one of the offsets topic, and each transaction writes to all of those.
func testLateMarker(t *testing.T, storage nodetest.Storage, held *markerNetwork) {
	c := newCluster(t, 3)
	if !storage.OnDisk() {
		nodetest.ShareStore(c.machines)
		for _, m := range c.machines {
			m.Config.TopicDefaults = map[string]string{"tidemark.storage": string(storage)}
		}
	}
	admin := c.start(allNodes...).admin()
	_, err := admin.CreateTopic(c.ctx, 3, -1, nil, "t")
	require.NoError(t, err)
	groups := []string{"a", "b", "c"}

	// Like librdkafka, this version of the protocol keeps one producer epoch for all transactions.
	producer := c.client(kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute), kgo.MaxVersions(kversion.V3_5_0()))
	write := func(value string, offset int64) {
		require.NoError(t, producer.BeginTransaction())
		for p := range int32(3) {
			require.NoError(t, producer.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Partition: p, Value: []byte(value)}).FirstErr())
		}
		for _, group := range groups {
			c.commitInTransaction(producer, group, offset)
		}
	}
	awaitState := func(state string) {
		require.Eventually(t, func() bool {
			described, _ := admin.DescribeTransactions(c.ctx, "x")
			return described["x"].State == state
		}, clusterTimeout, 100*time.Millisecond)
	}
	write("first", 1)
	require.NoError(t, producer.EndTransaction(c.ctx, kgo.TryCommit))
	awaitState("CompleteCommit")
	write("aborted", 2)
	held.deliver(t)
	require.NoError(t, producer.EndTransaction(c.ctx, kgo.TryAbort))
	awaitState("CompleteAbort")
	for _, group := range groups {
		committed, err := admin.FetchOffsets(kadm.RequireStable(c.ctx), group)
		require.NoError(t, err)
		require.EqualValues(t, 1, committed["t"][0].At, group)
	}

	write("last", 3)
	require.NoError(t, producer.EndTransaction(c.ctx, kgo.TryCommit))
	reader := c.client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	shown := map[string]int{}
	for shown["last"] < 3 && c.ctx.Err() == nil {
		reader.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { shown[string(r.Value)]++ })
	}
	require.Equal(t, map[string]int{"first": 3, "last": 3}, shown)
}

// commitInTransaction commits an offset of the first partition of "t" in the transaction of the id "x".
func (c *testCluster) commitInTransaction(producer *kgo.Client, group string, offset int64) {
	id, epoch, err := producer.ProducerID(c.ctx)
	require.NoError(c, err)
	add := kmsg.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: id, ProducerEpoch: epoch, Group: group}
	added, err := add.RequestWith(c.ctx, producer)
	require.NoError(c, err)
	require.Zero(c, added.ErrorCode)
	commit := kmsg.TxnOffsetCommitRequest{
		TransactionalID: "x", Group: group, ProducerID: id, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}
	committed, err := commit.RequestWith(c.ctx, producer)
	require.NoError(c, err)
	require.Zero(c, committed.Topics[0].Partitions[0].ErrorCode)
}
