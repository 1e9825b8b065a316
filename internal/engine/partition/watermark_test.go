package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

func oneRecord(s *replicaSet) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{LeaderEpoch: s.role.LeaderEpoch})
	b.Add(time.Now().UnixMilli(), []byte("key"), []byte("value"))
	built, err := b.Build()
	require.NoError(s, err)
	return built
}

func TestAFollowerFetchesOnlyFromWhatItHasSynced(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		follower := s.logs[1]
		at, err := follower.Replica().Position(s.Context())
		require.NoError(s, err)
		var unsent Wakeups
		require.NoError(s, follower.Replica().Append(&unsent, at, oneRecord(s), 0, 0))
		fetchFrom := make(chan int64, 1)
		go func() {
			at, _ := follower.Replica().Position(s.Context())
			fetchFrom <- at.LogEnd
		}()
		synctest.Wait()
		require.Empty(s, fetchFrom)
		unsent.Send()
		require.EqualValues(s, 1, <-fetchFrom)
	})
}

func TestALeaderCommitsOnlyWhatItHasSyncedItself(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		var unsent Wakeups
		appended, err := s.leader().Append(s.Context(), oneRecord(s), AppendOptions{Acks: -1, ProduceVersion: -1, Wakeups: &unsent})
		require.NoError(s, err)
		s.catchUp(1, 2)
		require.Zero(s, s.leader().Offsets().HighWatermark)
		unsent.Send()
		require.NoError(s, appended.Wait(s.Context()))
	})
}

func TestAnAppendFailsWhenItsLeadersEpochEnds(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		appended, err := s.leader().Append(s.Context(), oneRecord(s), AppendOptions{Acks: -1, ProduceVersion: -1})
		require.NoError(s, err)
		s.elect(1, 0, 1, 2)
		require.ErrorIs(s, appended.Err(), ErrNotLeader)
	})
}

func TestAFollowerIgnoresAnAnswerOfAnEarlierEpoch(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		follower := s.logs[2].Replica()
		at, err := follower.Position(s.Context())
		require.NoError(s, err)
		late := oneRecord(s)
		s.elect(1, 0, 1, 2)
		require.ErrorIs(s, follower.Append(nil, at, late, 1, 0), ErrFenced)
	})
}

func TestAFollowerTruncatesToItsOwnEndOfAnEpochThatEndedLaterOnTheLeader(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		s.commit("a", "first")
		s.write(batch.BuilderOptions{}, "b", "only on node 0")
		s.elect(1, 0, 1, 2)
		s.write(batch.BuilderOptions{}, "c", "only on node 1")
		s.elect(0, 0, 1, 2)
		s.commit("a", "last")
		require.Equal(s, map[string]string{"a": "last", "b": "only on node 0"}, s.table(1))
	})
}

func TestAFollowersWatermarkStaysWithinWhatItHasSynced(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		follower := s.logs[1]
		at, err := follower.Replica().Position(s.Context())
		require.NoError(s, err)
		var unsent Wakeups
		require.NoError(s, follower.Replica().Append(&unsent, at, oneRecord(s), 1, 0))
		require.Zero(s, follower.Checkpoint().HighWatermark)
		unsent.Send()
		synctest.Wait()
		require.EqualValues(s, 1, follower.Checkpoint().HighWatermark)
	})
}
