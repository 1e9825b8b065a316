package offline

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logdir"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

func TestTheOnlyNodeGetsEveryPartitionAndIsToldWhatItLacks(t *testing.T) {
	id := meta.TopicID{1}
	state, _ := meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{meta.PlacePartitions{ID: id, Name: "orders", Assignments: []meta.Assignment{
		{Leader: 2, Replicas: []int32{2, 1}, InSync: []int32{2, 1}},
		{Leader: 2, Replicas: []int32{2, 1}, InSync: []int32{2}},
		{Leader: 2, Replicas: []int32{2}, InSync: []int32{2}},
	}}}})
	d := &dataDir{Dir: &datadir.Dir{Node: 1}}
	for i := range int32(2) {
		name := logdir.DirName{Partition: logdir.Partition{Topic: "orders", Index: i}}
		d.Found.Partitions = append(d.Found.Partitions, datadir.FoundDir{Name: name, Topic: id})
	}
	state, err := d.asOnlyNode(state)
	require.NoError(t, err)
	topic, _ := state.TopicByID(id)
	for i := range int32(3) {
		require.Equal(t, []int32{1}, topic.Assignment(i).Replicas)
	}
	require.Equal(t, []string{
		"partitions that only other nodes held start without their records on disk (1): orders-2",
		"partitions of which this node was not in sync may lack their last records (1): orders-1",
	}, d.problems[:2])
	require.Contains(t, d.problems[2], "would skip new records")
}
