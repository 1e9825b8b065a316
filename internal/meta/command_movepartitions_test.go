package meta

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// beforeMove has the tables 1 and 2. The first has the partitions a and b, with one bucket each. Stream 0 of a has the offsets 3 to 10,
// and its leader is about to open it in epoch 1.
func beforeMove(t *testing.T) *State {
	create := func(name string) CreateTable {
		return CreateTable{Name: name, Partitioned: true, Buckets: 1, Options: []byte("{}"), Schema: goldenSchema(7)}
	}
	a := BucketID{1, 0, 0}
	s := applyAll(t, Empty(),
		RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}, Slots: 1},
		create("d.old"), create("d.new"), CreatePartition{1, "a"}, CreatePartition{1, "b"},
		LeadBucket{Node: 1, NodeEpoch: 1, Bucket: a}, LeadBucket{Node: 1, NodeEpoch: 1, Bucket: a},
		PutKv{a.WriterSnapshotKey(), []byte("writers")}, PutKv{a.WriterSnapshotKey() + "/0", []byte("piece")},
	)
	filled := transition{next: *s}
	filled.putStream(&streamRow{ID: 0, Epoch: 0, Node: 1, Start: 3, End: 10})
	return &filled.next
}

func applyAll(t *testing.T, s *State, commands ...Command) *State {
	t.Helper()
	s, results := s.Apply(s.index, Entry{Commands: commands})
	for _, r := range results {
		require.NoError(t, r.Err())
	}
	return s
}

func TestAMovedStreamBelongsToTheNewBucketAlone(t *testing.T) {
	old, moved := BucketID{1, 0, 0}, BucketID{2, 0, 0}
	s := applyAll(t, beforeMove(t), ChangeTables{Move: &MovePartitions{From: 1, To: 2, Except: []PartitionID{1}}})
	require.Empty(t, slices.Collect(s.CheckTables()))
	again, err := DecodeSnapshot(s.EncodeSnapshot())
	require.NoError(t, err)
	require.Equal(t, s.dump(), again.dump())

	owner, _ := s.BucketOf(0)
	require.Equal(t, moved, owner)
	successor, _ := s.TableByID(2)
	require.Equal(t, 1, successor.PartitionCount())
	require.EqualValues(t, 10, s.InheritedEnd(moved))
	for suffix, want := range map[string]string{"": "writers", "/0": "piece"} {
		for _, id := range []BucketID{old, moved} {
			pair, _ := s.Get(id.WriterSnapshotKey() + suffix)
			require.Equal(t, want, string(pair.Value))
		}
	}
	log, _ := s.Moved(old)
	require.Equal(t, MovedLog{Stream: 0, Start: 3}, log)
	require.EqualValues(t, 3, s.LogStart(old))

	_, results := s.Apply(s.index, Entry{Commands: []Command{OpenStream{Node: 1, NodeEpoch: 1, Stream: 0, Epoch: 1}}})
	require.Equal(t, LeaderFenced, results[0].Code, "the old bucket's leader")
	_, results = s.Apply(s.index, Entry{Commands: []Command{DropTable{1}}})
	require.Len(t, results[0].Streams, 2)
	require.NotContains(t, results[0].Streams, catalog.StreamID(0))
}

func TestAMoveThatCouldLoseRowsChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		before Command
		code   Code
	}{
		"an open stream":    {OpenStream{Node: 1, NodeEpoch: 1, Stream: 0, Epoch: 1}, ConfigConflict},
		"a taken partition": {CreatePartition{2, "b"}, ConfigConflict},
		"other buckets":     {AddBuckets{Table: 2, Expected: 1, Count: 1}, InvalidArgument},
	} {
		s := applyAll(t, beforeMove(t), c.before)
		after, results := s.Apply(s.index, Entry{Commands: []Command{ChangeTables{Put: []PutKv{{Key: "k"}}, Move: &MovePartitions{From: 1, To: 2}}}})
		require.Equal(t, c.code, results[0].Code, name)
		require.Equal(t, s, after, name)
	}
}

func TestTheStoredFormOfAMoveStays(t *testing.T) {
	change := ChangeTables{Move: &MovePartitions{From: 1, To: 2, Except: []PartitionID{3}}}
	require.Equal(t, LevelRelease0110, levelOf(change))
	encoded, err := encodeCommand(change)
	require.NoError(t, err)
	const sevenEmptyLists = "00000000000000000000000000000000000000000000000000000000"
	require.Equal(t, "31"+sevenEmptyLists+"0100000000000000"+"0200000000000000"+"01000000"+"0300000000000000", hex.EncodeToString(encoded))
	require.Equal(t, change, decodeCommand(&reader{b: encoded}))
}
