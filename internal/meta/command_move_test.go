package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAMoveSwitchesATopicOnlyAsItWasCopied(t *testing.T) {
	id := TopicID{1}
	replicas := Assignment{Leader: -1, Replicas: []int32{1}, InSync: []int32{1}}
	s, results := Empty().Apply(1, Entry{Commands: []Command{
		RegisterNode{Node: 1, ExpectedEpoch: -1}, AnnounceLevel{Node: 1, Level: LevelRelease040},
		RaiseLevel{Level: LevelCluster, Nodes: []int32{1}}, RaiseLevel{Level: LevelRelease040, Nodes: []int32{1}},
		PlacePartitions{ID: id, Name: "orders", Assignments: []Assignment{replicas}},
		RaiseLeaderEpochsTo{ID: id, Epoch: 7},
		CreateTable{Name: TopicTableName(id), Buckets: 1, Options: []byte("{}"), Schema: goldenSchema(7)},
		PutKv{Key: "move"},
	}})
	for _, r := range results {
		require.NoError(t, r.Err())
	}
	table, _ := s.Table(TopicTableName(id))
	bucketID := BucketID{Table: table.ID, Partition: NoPartition}
	bucket, _ := s.Bucket(bucketID)
	s, results = s.Apply(2, Entry{Commands: []Command{
		LeadBucket{Node: 1, NodeEpoch: 1, Bucket: bucketID}, OpenStream{Node: 1, NodeEpoch: 1, Stream: bucket.Stream},
	}})
	require.NoError(t, results[1].Err())
	record, _ := s.Get("move")
	move := MoveTopic{
		ID: id, Table: table.ID, LeaderEpochs: []int32{7}, Key: "move", KeyVersion: record.Version, ConfigVersion: 1,
		Configs: map[string]string{"tidemark.storage": "object"},
	}
	require.Equal(t, LevelRelease040, levelOf(move))
	encoded, err := encodeCommand(move)
	require.NoError(t, err)
	require.Equal(t, move, decodeCommand(&reader{b: encoded}))

	with := func(change func(*MoveTopic)) MoveTopic {
		changed := move
		change(&changed)
		return changed
	}
	s = play(t, s,
		step{with(func(c *MoveTopic) { c.LeaderEpochs = []int32{6} }), Result{Code: ConfigConflict}},
		step{with(func(c *MoveTopic) { c.KeyVersion-- }), Result{Code: ConfigConflict}},
		step{with(func(c *MoveTopic) { c.ConfigVersion++ }), Result{Code: ConfigConflict}},
		step{with(func(c *MoveTopic) { c.Table++ }), Result{Code: TableNotExist}},
		step{with(func(c *MoveTopic) { c.Configs = nil }), Result{Code: InvalidArgument}},
		step{move, Result{}},
		step{move, Result{Code: ConfigConflict}},
		step{DropTable{Table: table.ID}, Result{Code: BucketConflict}},
	)
	topic, _ := s.TopicByID(id)
	require.Empty(t, topic.Assignment(0).Replicas)
	bucket, _ = s.Bucket(bucketID)
	require.EqualValues(t, 8, bucket.LeaderEpoch)
	stream, _ := s.Stream(bucket.Stream)
	require.Empty(t, stream.Epochs)

	s = play(t, s, step{RaiseLeaderEpochsTo{ID: id, Epoch: 100}, Result{}})
	bucket, _ = s.Bucket(bucketID)
	require.EqualValues(t, 100, bucket.LeaderEpoch)
}
