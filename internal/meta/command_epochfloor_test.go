package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRaiseLeaderEpochsToNeedsTheNewestLevelAndSurvivesEncoding(t *testing.T) {
	command := RaiseLeaderEpochsTo{ID: TopicID{1}, Epoch: 1_000_000}
	require.Equal(t, LevelRecovery, levelOf(command))
	encoded, err := encodeCommand(command)
	require.NoError(t, err)
	require.Equal(t, command, decodeCommand(&reader{b: encoded}))
}
