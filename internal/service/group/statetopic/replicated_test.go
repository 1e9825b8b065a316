package statetopic

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
)

func TestANewLeaderReplaysOnlyOnceItsWholeLogIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openReplicatedLog(t, &partition.ReplicaOptions{Node: 1, CaughtUp: func() {}})
		replica := l.log.Replica()
		require.NoError(t, replica.SetRole(partition.Role{Leader: 1, Version: 1, Replicas: []int32{1, 2}, InSync: []int32{1, 2}}))
		_, err := l.Append(t.Context(), 1000, []runner.KeyValue{{Key: []byte("k"), Value: []byte("v")}})
		require.NoError(t, err)

		replayed := make(chan []string, 1)
		go func() { replayed <- l.replayed(t) }()
		synctest.Wait()
		require.NoError(t, replica.Fetched(0, isr.Fetch{Node: 2, Offset: 1}))
		require.Len(t, <-replayed, 1)
	})
}
