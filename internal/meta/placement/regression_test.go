package placement_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement/regression"
)

func apply(t *testing.T, s *meta.State, commands ...meta.Command) *meta.State {
	next, results := s.Apply(s.Index()+1, meta.Entry{Commands: commands})
	for _, r := range results {
		require.NoError(t, r.Err())
	}
	return next
}

func TestOnlyAHigherPositionOnDiskIsARegression(t *testing.T) {
	s := apply(t, meta.Empty(), regression.SetPosition(1, 5), regression.SetPosition(2, 9))
	require.True(t, regression.Detected(s, 1, 6))
	require.False(t, regression.Detected(s, 1, 5))
	require.False(t, regression.Detected(s, 1, 4), "a crash between the two writes")
	require.False(t, regression.Detected(s, 3, 0), "a new node")
}

func TestMarkedStateIsARegressionForEachNodeOnce(t *testing.T) {
	s, err := regression.Mark(apply(t, meta.Empty(), regression.SetPosition(1, 5)))
	require.NoError(t, err)
	require.True(t, regression.Detected(s, 1, 5))
	s = apply(t, s, regression.SetPosition(1, 6))
	require.False(t, regression.Detected(s, 1, 6))
	require.True(t, regression.Detected(s, 2, 0), "a data directory of an earlier release")
}

func TestProducerIDsKeepUpWithTheClock(t *testing.T) {
	s := apply(t, meta.Empty(), regression.SkipProducerIDs(meta.Empty(), time.UnixMilli(5000), false))
	require.EqualValues(t, 5000, s.NextProducerID())
	s = apply(t, s, regression.SkipProducerIDs(s, time.UnixMilli(1), true))
	require.EqualValues(t, 1_005_000, s.NextProducerID())
}

func TestAdoptionLeavesANamesakeAlone(t *testing.T) {
	held := map[meta.TopicID]regression.Topic{{1}: {Name: "t", Partitions: []int32{2}}}
	s := apply(t, meta.Empty(), regression.Adopt(meta.Empty(), 1, held)...)
	topic, _ := s.Topic("t")
	require.EqualValues(t, 3, topic.Partitions())
	require.Empty(t, regression.Adopt(s, 1, held))
	require.Empty(t, regression.Adopt(s, 1, map[meta.TopicID]regression.Topic{{2}: {Name: "t", Partitions: []int32{7}}}))
}

func TestComparisonWaitsForEveryReplicaAndEndsAReassignment(t *testing.T) {
	s := apply(t, meta.Empty(), meta.PlacePartitions{ID: meta.TopicID{1}, Name: "t", Assignments: []meta.Assignment{
		{Leader: 1, Replicas: []int32{1, 2}, InSync: []int32{1}, Target: []int32{2}, Adding: []int32{2}, Verified: 1},
		{Leader: 1, Replicas: []int32{1}, InSync: []int32{1}, Verified: 1},
	}})
	c := regression.NewComparison(s, 3, map[meta.TopicID]regression.Topic{{1}: {Name: "t", Partitions: []int32{0}}})
	s = apply(t, s, c.Plan(s)...)
	require.Empty(t, c.Plan(s))
	topic, _ := s.Topic("t")
	all := []int32{1, 2, 3}
	require.Equal(t, meta.Assignment{Version: 2, Leader: -1, Replicas: all, InSync: all, Suspect: all}, topic.Assignment(0))
	require.EqualValues(t, 1, topic.Assignment(1).Leader, "the node does not hold that one")
}
