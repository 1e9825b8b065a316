package clusterstatus

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheQuorumDecidesWhetherTheLastVoterMayStopOrBeRemoved(t *testing.T) {
	for _, c := range []struct {
		states       []string
		mayFail      int
		stop, remove bool
	}{
		{[]string{Leader}, 0, false, false},
		{[]string{Leader, Follower}, 0, false, true},
		{[]string{Leader, Follower, Follower}, 1, true, true},
		{[]string{Leader, Follower, Down}, 0, true, true},
		{[]string{Leader, Down, Follower}, 0, false, false},
		{[]string{Leader, Learner, Follower}, 0, false, true},
		{[]string{Leader, Follower, Absent}, 0, true, true},
		{[]string{NoLeader, Down, Down}, -2, true, false},
		{[]string{Leader, Follower, Follower, Follower, Follower}, 2, true, true},
		{[]string{Leader, Follower, Down, Down, Follower}, 0, false, false},
	} {
		var voters []Voter
		for i, state := range c.states {
			voters = append(voters, Voter{Node: int32(i + 1), State: state})
		}
		q := NewQuorum(voters)
		last := int32(len(voters))
		require.Equal(t, c.mayFail, q.MayFail, c.states)
		require.Equal(t, c.stop, q.CheckStop(last) == nil, c.states)
		require.Equal(t, c.remove, q.CheckRemove(last) == nil, c.states)
		require.NoError(t, q.CheckStop(9), "a node without a vote")
	}
}
