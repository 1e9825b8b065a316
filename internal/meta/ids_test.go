package meta

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func applyAt(t *testing.T, s *State, now time.Time, commands ...Command) (*State, Result) {
	t.Helper()
	next, results := s.Apply(s.Index()+1, Entry{NowMs: now.UnixMilli(), Commands: commands})
	for _, r := range results {
		require.NoError(t, r.Err())
	}
	return next, results[len(results)-1]
}

func TestACopyOfTheMetadataHandsOutOtherIDsThanItsOriginal(t *testing.T) {
	now := time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)
	copied, _ := applyAt(t, Empty(), now, RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}})
	copied.level = LevelRelease0110
	require.False(t, copied.MayLackIDs())
	require.EqualValues(t, 1, copied.nextTableID())

	start := func(incarnation byte) (producers Result, table TableID) {
		now = now.Add(time.Second)
		s, _ := applyAt(t, copied, now, RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{incarnation}})
		s, producers = applyAt(t, s, now, append(s.PassProducerIDs(now), AllocateProducerIDs{Node: 1, NodeEpoch: 2, Count: MaxProducerIDBlock})...)
		require.EqualValues(t, firstProducerID, s.CountedProducerIDs(), "the ids that Kafka counts stay free")
		return producers, s.nextTableID()
	}
	lostProducers, lostTable := start(2)
	producers, table := start(3)
	require.GreaterOrEqual(t, producers.ID, lostProducers.ID+lostProducers.Count)
	require.Greater(t, table, lostTable)
}

func TestInheritedIDsAreNotHandedOut(t *testing.T) {
	s, _ := applyAt(t, Empty(), time.Now(), Empty().InheritIDs(5000)...)
	require.True(t, s.MayLackIDs())
	require.EqualValues(t, 5000, s.NextProducerID())
	s, _ = applyAt(t, s, time.Now(), s.PassProducerIDs(time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC))...)
	require.EqualValues(t, 5000, s.CountedProducerIDs())
	require.Less(t, s.NextProducerID(), uint64(1)<<47, "a wrong clock leaves ids to count on")
}
