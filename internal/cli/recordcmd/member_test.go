package recordcmd

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/node/nodetest"
)

func TestShareMemberFollowsItsCoordinatorToAnotherNode(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	machines := nodetest.NewCluster(t, 2)
	var addrs []string
	for _, m := range machines {
		m.Config.Groups.OffsetsPartitions = 1
		m.Start()
		addrs = append(addrs, m.Addr())
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...))
	require.NoError(t, err)
	defer client.Close()
	admin := kadm.NewClient(client)
	_, err = admin.CreateTopic(ctx, 1, 2, nil, "jobs")
	require.NoError(t, err)
	eventually := func(f func() error) {
		for err := f(); err != nil; err = f() {
			require.NoError(t, ctx.Err(), "after %v", err)
			<-time.After(10 * time.Millisecond)
		}
	}
	member := newShareMember(client, "g", "jobs")
	eventually(func() error { return member.heartbeat(ctx) })

	for _, node := range []int32{1, 2} {
		var move kadm.AlterPartitionAssignmentsReq
		move.Assign("__consumer_offsets", 0, []int32{node})
		moved, err := admin.AlterPartitionAssignments(ctx, move)
		require.NoError(t, err)
		require.NoError(t, moved.Error())
		eventually(func() error {
			if err := member.heartbeat(ctx); err != nil {
				return err
			}
			if found := admin.FindGroupCoordinators(ctx, "g")["g"]; found.NodeID != node {
				return fmt.Errorf("the coordinator is %+v", found)
			}
			return member.heartbeat(ctx)
		})
	}
}
