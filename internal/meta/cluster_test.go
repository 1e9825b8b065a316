package meta

import (
	"bytes"
	"encoding/hex"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// clusterEntry has every command of a cluster, and every field set.
func clusterEntry() Entry {
	a := Assignment{Leader: 1, Replicas: []int32{1, 2}, InSync: []int32{1, 2}, Wanted: 3, Verified: 1}
	return Entry{Commands: []Command{
		RegisterNode{Node: 1, ExpectedEpoch: -1}, AnnounceLevel{Node: 1, Level: LevelCluster}, RaiseLevel{Level: LevelCluster, Nodes: []int32{1}},
		RegisterBroker{NodeEpoch: 1, Broker: Broker{ID: 1, Directory: [16]byte{7}, Store: StoreShared, Rack: "r", Kafka: []string{"h:1"}, Flight: "h:2"}},
		PlacePartitions{ID: TopicID{9}, Name: "t", Configs: map[string]string{"a": "b"}, Assignments: []Assignment{a, a}},
		ChangePartitions{ID: TopicID{9}, Changes: []PartitionChange{{Partition: 1, NewEpoch: true, Assignment: Assignment{
			Version: 1, Leader: -1, Replicas: []int32{1, 2, 3}, InSync: []int32{1, 2}, Suspect: []int32{2}, Target: []int32{3, 1},
			Adding: []int32{3}, LogEnds: []LogEnd{{Node: 2, BrokerEpoch: 4, LeaderEpoch: 5, Offset: 6}},
		}}}},
		SetBrokerState{Node: 1, Epoch: 1, State: BrokerStopping}, UnregisterBroker{Node: 2},
	}}
}

func TestClusterFormatsMatchTheirGoldens(t *testing.T) {
	entry, err := clusterEntry().Encode()
	require.NoError(t, err)
	state, _ := Empty().Apply(1, clusterEntry())
	snapshot := state.EncodeSnapshot()
	for name, got := range map[string][]byte{"testdata/cluster-entry.golden": entry, "testdata/cluster-snapshot.golden": snapshot} {
		want, err := os.ReadFile(name)
		require.NoError(t, err)
		require.Equal(t, string(want), hex.Dump(got))
	}
	decoded, err := DecodeEntry(entry)
	require.NoError(t, err)
	require.Equal(t, clusterEntry(), decoded)
	restored, err := DecodeSnapshot(snapshot)
	require.NoError(t, err)
	require.Equal(t, snapshot, restored.EncodeSnapshot())
}

func TestEligibleReplicasAndSkippedEpochsAreStoredFromTheirLevelOn(t *testing.T) {
	change := ChangePartitions{ID: TopicID{9}, Changes: []PartitionChange{{SkipEpochs: 7, Assignment: Assignment{
		Version: 1, Leader: 1, Replicas: []int32{1, 2}, InSync: []int32{1}, Eligible: []int32{2},
	}}}}
	state, _ := Empty().Apply(1, clusterEntry())
	require.ErrorContains(t, state.checkLevel(change), "needs level 4")

	entry := Entry{Commands: []Command{AnnounceLevel{Node: 1, Level: LevelRecovery}, RaiseLevel{Level: LevelRecovery, Nodes: []int32{1}}, change}}
	encoded, err := entry.Encode()
	require.NoError(t, err)
	decoded, err := DecodeEntry(encoded)
	require.NoError(t, err)
	require.Equal(t, entry, decoded)
	state, _ = state.Apply(2, decoded)
	state, err = DecodeSnapshot(state.EncodeSnapshot())
	require.NoError(t, err)
	topic, _ := state.Topic("t")
	require.Equal(t, []int32{2}, topic.Assignment(0).Eligible)
	require.EqualValues(t, 7, topic.LeaderEpoch(0))
}

func TestStaleClusterCommandsChangeNothing(t *testing.T) {
	state, _ := Empty().Apply(1, clusterEntry())
	for _, c := range []Command{
		clusterEntry().Commands[5],
		SetBrokerState{Node: 1, Epoch: 1, State: BrokerActive},
		SetBrokerState{Node: 1, Epoch: 0, State: BrokerStopped},
		UnregisterBroker{Node: 1},
		RegisterBroker{NodeEpoch: 0, Broker: Broker{ID: 1, Kafka: []string{"h:3"}}},
		ChangePartitions{ID: TopicID{9}, Changes: []PartitionChange{{Assignment: Assignment{Version: 1, Leader: 2, Replicas: []int32{2}}}}},
	} {
		next, _ := state.Apply(1, Entry{Commands: []Command{c}})
		require.Equal(t, state.EncodeSnapshot(), next.EncodeSnapshot(), "%+v", c)
	}
}

func FuzzClusterEntryLeavesAReadableSnapshot(f *testing.F) {
	entry, err := clusterEntry().Encode()
	require.NoError(f, err)
	f.Add(entry[:len(entry)-crcSize])
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := DecodeEntry(sealed(bytes.Clone(b))); err == nil {
			state, _ := Empty().Apply(1, e)
			_, err := DecodeSnapshot(state.EncodeSnapshot())
			require.NoError(t, err)
		}
	})
}
