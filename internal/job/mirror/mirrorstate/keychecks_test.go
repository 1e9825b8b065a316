package mirrorstate

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFormerLeaderCannotSettleTheKeyCheckOfItsSuccessor(t *testing.T) {
	var topic Topic
	require.True(t, topic.SetKeyCheck(0, 7, true))
	require.True(t, topic.SetKeyCheck(0, 8, true))
	require.False(t, topic.SetKeyCheck(0, 7, false))
	require.Contains(t, topic.KeyChecks, int32(0))
	require.True(t, topic.SetKeyCheck(0, 9, false))
	require.Empty(t, topic.KeyChecks)
}

func TestCompactedPartitionsThatAnEarlierReleaseMayHaveCopiedOweAKeyCheck(t *testing.T) {
	var topic Topic
	require.False(t, topic.OwesKeyCheck(0, false))
	require.True(t, topic.OwesKeyCheck(0, true))

	require.True(t, topic.Track(0))
	require.False(t, topic.OwesKeyCheck(0, true))
	require.True(t, topic.OwesKeyCheck(1, true))
	topic.SetKeyCheck(0, 7, true)
	require.True(t, topic.OwesKeyCheck(0, true))
}
