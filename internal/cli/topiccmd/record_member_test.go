package topiccmd

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestShareMemberFollowsItsCoordinatorToAnotherNode(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.SeedTopics(1, "jobs"))
	require.NoError(t, err)
	defer cluster.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	require.NoError(t, err)
	defer client.Close()
	member := newShareMember(client, "g", "jobs")
	require.NoError(t, member.heartbeat(t.Context()))

	for range 2 {
		before := cluster.CoordinatorFor("g")
		for cluster.CoordinatorFor("g") == before {
			cluster.RehashCoordinators()
		}
		require.ErrorIs(t, member.heartbeat(t.Context()), kerr.NotCoordinator)
		require.NoError(t, member.heartbeat(t.Context()))
	}
}
