package cluster_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

func TestTheQuorumDecidesWhetherTheLastVoterMayStopOrBeRemoved(t *testing.T) {
	for _, c := range []struct {
		states       []string
		mayFail      int
		stop, remove bool
	}{
		{[]string{clusterstatus.Leader}, 0, false, false},
		{[]string{clusterstatus.Leader, clusterstatus.Follower}, 0, false, true},
		{[]string{clusterstatus.Leader, clusterstatus.Follower, clusterstatus.Follower}, 1, true, true},
		{[]string{clusterstatus.Leader, clusterstatus.Follower, clusterstatus.Down}, 0, true, true},
		{[]string{clusterstatus.Leader, clusterstatus.Down, clusterstatus.Follower}, 0, false, false},
		{[]string{clusterstatus.Leader, clusterstatus.Learner, clusterstatus.Follower}, 0, false, true},
		{[]string{clusterstatus.Leader, clusterstatus.Follower, clusterstatus.Absent}, 0, true, true},
		{[]string{clusterstatus.NoLeader, clusterstatus.Down, clusterstatus.Down}, -2, true, false},
		{[]string{clusterstatus.Leader, clusterstatus.Follower, clusterstatus.Follower, clusterstatus.Follower, clusterstatus.Follower}, 2, true, true},
		{[]string{clusterstatus.Leader, clusterstatus.Follower, clusterstatus.Down, clusterstatus.Down, clusterstatus.Follower}, 0, false, false},
	} {
		var voters []clusterstatus.Voter
		for i, state := range c.states {
			voters = append(voters, clusterstatus.Voter{Node: int32(i + 1), State: state})
		}
		q := clusterstatus.NewQuorum(voters)
		last := int32(len(voters))
		require.Equal(t, c.mayFail, q.MayFail, c.states)
		require.Equal(t, c.stop, q.CheckStop(last) == nil, c.states)
		require.Equal(t, c.remove, q.CheckRemove(last) == nil, c.states)
		require.NoError(t, q.CheckStop(9), "a node without a vote")
	}
}
