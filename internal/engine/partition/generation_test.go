package partition

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFollowerGetsNothingFromAReadDuringWhichATombstoneWasRemoved(t *testing.T) {
	withReplicas(t, compacted, func(s *replicaSet) {
		s.leave()
		s.commit("ada", "deleted")
		s.commit("ada", "")
		leader := s.leader().Replica()
		began := leader.generation.Load()
		s.compact(0, 2)
		read, err := leader.read(s.Context(), 0, 1<<20, true)
		require.NoError(s, err)
		require.NotZero(s, read.Records.Len())

		read = leader.withGeneration(read, 0, began)
		require.Zero(s, read.Records.Len())
		require.Zero(s, read.Generation)
	})
}
