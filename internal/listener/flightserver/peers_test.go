package flightserver

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAFencedNodeCanForwardOnlyBatchesWithASequence(t *testing.T) {
	run(t, func(r *rig) {
		const forwarder = hosttest.NodeID + 1
		r.put(ann)
		do := func(command meta.Command) uint64 {
			result, err := r.node.Meta.Do(r.Context(), command)
			require.NoError(r, err)
			return result.ID
		}
		r.node.RaiseLevel(meta.LevelCluster)
		nodeEpoch := do(meta.RegisterNode{Node: forwarder, ExpectedEpoch: -1})
		do(meta.AnnounceLevel{Node: forwarder, Level: meta.NewestLevel})
		epoch := do(meta.RegisterBroker{NodeEpoch: int64(nodeEpoch), Broker: meta.Broker{ID: forwarder, Kafka: []string{"node2:9092"}}})

		peers := NewPeers(forwarder, func(ctx context.Context, _ int32, _ string) (net.Conn, error) { return r.listener.DialContext(ctx) })
		defer func() { require.NoError(r, peers.Close()) }()
		leader, err := peers.Peer(protocol.Node{ID: hosttest.NodeID, Address: "node1:9123"}, 0)
		require.NoError(r, err)
		table, err := r.node.Catalog.Table("people")
		require.NoError(r, err)
		open := func(writerID *int64) tableservice.PeerWriter {
			command := flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &protocol.Bucket{Table: uint64(table.ID)}, WriterID: writerID}
			w, err := leader.OpenWriter(r.Context(), command, columns)
			require.NoError(r, err)
			return w
		}
		message, err := arrowbatch.NewMessage(arrowtest.Rows(r, columns, bob), arrowbatch.Zstd)
		require.NoError(r, err)
		plain, idempotent := open(nil), open(new(int64(1)))
		defer plain.Close()
		defer idempotent.Close()
		plain.Send(message)
		_, err = plain.Ack()
		require.NoError(r, err)

		do(meta.SetBrokerState{Node: forwarder, Epoch: epoch, State: meta.BrokerFenced})
		plain.Send(message)
		_, err = plain.Ack()
		require.ErrorContains(r, err, "is fenced")
		require.Equal(r, tableservice.Unavailable, tableservice.KindOf(err))
		idempotent.SendWith(message, flightrpc.PutBatch{Sequence: new(int32(0))})
		stored, err := idempotent.Ack()
		require.NoError(r, err)
		require.EqualValues(r, 2, stored.FirstOffset)
	})
}
