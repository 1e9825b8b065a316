package replication_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
)

// clientOfHangingNode returns a client whose connections to node 2 are never read, and which sees it fenced once it has dialed.
func clientOfHangingNode(t *testing.T) *peer.Client {
	var view atomic.Pointer[meta.State]
	view.Store(meta.Empty())
	apply := func(command meta.Command) meta.Result {
		next, results := view.Load().Apply(view.Load().Index()+1, meta.Entry{Commands: []meta.Command{command}})
		require.NoError(t, results[0].Err())
		view.Store(next)
		return results[0]
	}
	apply(meta.RegisterNode{Node: 2, ExpectedEpoch: -1})
	apply(meta.AnnounceLevel{Node: 2, Level: meta.LevelCluster})
	apply(meta.RaiseLevel{Level: meta.LevelCluster, Nodes: []int32{2}})
	epoch := apply(meta.RegisterBroker{NodeEpoch: 1, Broker: meta.Broker{ID: 2, Kafka: []string{"unused:1"}}}).ID

	c := peer.New(1, view.Load, func(context.Context, int32, string) (net.Conn, error) {
		apply(meta.SetBrokerState{Node: 2, Epoch: epoch, State: meta.BrokerFenced})
		unread, _ := net.Pipe()
		return unread, nil
	})
	return c
}

func TestAConnectionToAHangingNodeClosesWhenTheNodeIsFenced(t *testing.T) {
	conn, err := clientOfHangingNode(t).DialWhileAlive(t.Context(), 2, "unused:2")
	require.NoError(t, err)
	_, err = conn.Read(make([]byte, 1))
	require.ErrorContains(t, err, "the cluster goes on without it")
}

func TestARequestToAHangingNodeEndsWhenTheNodeIsFenced(t *testing.T) {
	_, err := clientOfHangingNode(t).Request(t.Context(), 2, kmsg.NewPtrMetadataRequest())
	require.ErrorIs(t, err, peer.ErrUnavailable)
	require.ErrorContains(t, err, "Metadata request")
}

func TestAResponseMayTakeLongWhileItsBytesArrive(t *testing.T) {
	for pause, arrives := range map[time.Duration]bool{20 * time.Second: true, 40 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			c := peer.New(1, meta.Empty, func(context.Context, int32, string) (net.Conn, error) { return client, nil })
			conn, err := c.ConnectTo(t.Context(), meta.Broker{ID: 2, Kafka: []string{"unused:1"}})
			require.NoError(t, err)
			defer conn.Close()
			go func() {
				_, _ = server.Read(make([]byte, 1000))
				body := kmsg.NewPtrApiVersionsResponse().AppendTo(nil)
				_, _ = server.Write([]byte{0, 0, 0, byte(4 + len(body)), 0, 0, 0, 1})
				for i := 0; i < len(body) && backoff.Sleep(t.Context(), pause) == nil; i++ {
					_, _ = server.Write(body[i : i+1])
				}
			}()
			_, err = conn.Request(t.Context(), kmsg.NewPtrApiVersionsRequest())
			require.Equal(t, arrives, err == nil, err)
		})
	}
}
