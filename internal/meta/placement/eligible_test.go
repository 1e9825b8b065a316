package placement_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

// oneInSync has two eligible replicas, of which node 2 may have lost records.
func oneInSync() meta.Assignment {
	return meta.Assignment{Leader: 1, Replicas: []int32{1, 2, 3, 4}, InSync: []int32{1}, Eligible: []int32{2, 3}, Suspect: []int32{2}}
}

func TestAReplicaIsSuspectForAsLongAsItIsOnlyEligible(t *testing.T) {
	for name, c := range map[string]struct{ inSync, eligible, suspect []int32 }{
		"the set is confirmed":         {[]int32{1}, []int32{2, 3}, []int32{2}},
		"another replica joins":        {[]int32{1, 3}, []int32{2}, []int32{2}},
		"another replica takes over":   {[]int32{3}, []int32{1, 2}, []int32{2}},
		"the suspect replica joins":    {[]int32{1, 2}, []int32{3}, nil},
		"the set becomes large enough": {[]int32{1, 3, 4}, nil, nil},
	} {
		next := placement.WithInSync(meta.Empty(), oneInSync(), c.inSync, 3)
		require.ElementsMatch(t, c.eligible, next.Eligible, name)
		require.ElementsMatch(t, c.suspect, next.Suspect, name)
	}
}

func TestEligibilityEndsOnlyOnceTheInSyncSetIsLargeEnough(t *testing.T) {
	a := oneInSync()
	a.Suspect = []int32{1, 2}
	_, changed := placement.WithoutEligible(a, 2)
	require.False(t, changed)
	next, changed := placement.WithoutEligible(a, 1)
	require.True(t, changed)
	require.Empty(t, next.Eligible)
	require.Equal(t, []int32{1}, next.Suspect, "the replica in sync has not been compared")
}

func TestALossMakesAnEligibleReplicaSuspectOrEndsItsEligibility(t *testing.T) {
	next, changed := placement.WithLoss(oneInSync(), 3, placement.PossibleLoss)
	require.True(t, changed)
	require.Equal(t, []int32{2, 3}, next.Suspect)
	next, changed = placement.WithLoss(oneInSync(), 3, placement.CertainLoss)
	require.True(t, changed)
	require.Equal(t, []int32{2}, next.Eligible)
}
