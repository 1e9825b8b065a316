package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnInSyncSetIsRefusedIfAMemberHasRestartedSinceItWasChecked(t *testing.T) {
	broker := RegisterBroker{NodeEpoch: 1, Broker: Broker{ID: 1, Kafka: []string{"h:1"}}}
	state, _ := Empty().Apply(1, clusterEntry())
	state, _ = state.Apply(2, Entry{Commands: []Command{broker}})
	propose := ChangePartitions{ID: TopicID{9}, Changes: []PartitionChange{{Assignment: Assignment{
		Version: 1, Leader: 1, Replicas: []int32{1, 2}, InSync: []int32{1}, Verified: 2,
	}}}}
	_, results := state.Apply(3, Entry{Commands: []Command{propose}})
	require.EqualValues(t, 1, results[0].Count)
	_, results = state.Apply(3, Entry{Commands: []Command{broker, propose}})
	require.Zero(t, results[1].Count)
}
