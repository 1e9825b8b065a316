package partition

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/batch"
)

// answer returns the position of a follower, and the records with which the leader answers a fetch from there.
func (s *replicaSet) answer(node int32) (Position, []byte) {
	at, err := s.logs[node].Replica().Position(s.Context())
	require.NoError(s, err)
	read, err := s.leader().Replica().Read(s.Context(), at.LogEnd, 1<<20, true)
	require.NoError(s, err)
	defer read.Records.Release()
	records, err := read.Records.AppendTo(nil)
	require.NoError(s, err)
	return at, records
}

func TestAFollowerIgnoresTheAnswerToAFetchFromWhereItNoLongerIs(t *testing.T) {
	moves := map[string]func(*replicaSet){
		"it has copied more records": func(s *replicaSet) { s.commit("a", "third") },
		"it has truncated its log": func(s *replicaSet) {
			at, _ := s.answer(1)
			require.NoError(s, s.logs[1].Replica().Reset(at, 0))
		},
		"it follows another epoch": func(s *replicaSet) { s.elect(0, 0, 1, 2) },
		"it leads":                 func(s *replicaSet) { s.elect(1, 0, 1, 2) },
	}
	for name, move := range moves {
		t.Run(name, func(t *testing.T) {
			withReplicas(t, nil, func(s *replicaSet) {
				s.commit("a", "first")
				s.write(batch.BuilderOptions{}, "a", "second")
				at, records := s.answer(1)
				move(s)
				follower, end := s.logs[1].Replica(), s.logs[1].Offsets().LogEnd

				require.ErrorIs(s, follower.Append(nil, at, records, 1, 0), ErrFenced)
				_, err := follower.Truncate(at, at.LastEpoch, 0)
				require.ErrorIs(s, err, ErrFenced)
				require.ErrorIs(s, follower.Reset(at, 100), ErrFenced)
				require.Equal(s, end, s.logs[1].Offsets().LogEnd)
			})
		})
	}
}

func TestAFollowerIgnoresALateTruncationAfterItHasCopiedOtherRecordsToTheSameEnd(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		s.commit("a", "first")
		s.write(batch.BuilderOptions{}, "a", "never committed")
		s.elect(1, 0, 1, 2)
		follower := s.logs[0].Replica()
		at, err := follower.Position(s.Context())
		require.NoError(s, err)
		epoch, end := s.leader().EndOffsetForEpoch(at.LastEpoch)
		require.Less(s, end, at.LogEnd)
		s.commit("a", "second")
		require.Equal(s, at.LogEnd, s.logs[0].Offsets().HighWatermark)

		_, err = follower.Truncate(at, epoch, end)
		require.ErrorIs(s, err, ErrFenced)
		require.Equal(s, at.LogEnd, s.logs[0].Offsets().LogEnd)
	})
}

func TestAFollowerTakesNothingOfAnAnswerWithACorruptBatch(t *testing.T) {
	withReplicas(t, nil, func(s *replicaSet) {
		s.write(batch.BuilderOptions{}, "a", "first")
		s.write(batch.BuilderOptions{}, "a", "second")
		at, records := s.answer(1)
		flipped := slices.Clone(records)
		flipped[len(flipped)-2] ^= 1 // in the last value
		follower := s.logs[1].Replica()
		for _, corrupt := range [][]byte{flipped, records[:len(records)-1]} {
			require.ErrorContains(s, follower.Append(nil, at, corrupt, 2, 0), "the leader sent a corrupt batch")
			require.Zero(s, s.logs[1].Offsets().LogEnd)
		}
		require.NoError(s, follower.Append(nil, at, records, 2, 0))
		require.EqualValues(s, 2, s.logs[1].Offsets().LogEnd)
	})
}
