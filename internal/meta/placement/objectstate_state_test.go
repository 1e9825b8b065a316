package placement_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
)

var settings = map[string]string{"tidemark.storage": "object", "retention.ms": "1"}

func stored(t *testing.T, partitions int32, configs map[string]string) *meta.Topic {
	create := meta.CreateTopic{ID: meta.TopicID{1}, Name: "t", Partitions: partitions, Configs: configs}
	view, results := meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{create}})
	require.NoError(t, results[0].Err())
	topic, _ := view.Topic("t")
	return topic
}

func TestTheStateOfTheLargestTopicFitsAndComesBack(t *testing.T) {
	state := objectstate.State{Replicas: 9, Inherited: []string{"cleanup.policy", "tidemark.storage"}}
	for partition := range int32(meta.MaxBuckets) {
		var nodes []int32
		for i := range int32(9) {
			nodes = append(nodes, math.MaxInt32-partition-i)
		}
		state.Assign(partition, nodes)
	}
	topic := stored(t, meta.MaxBuckets, state.Join(settings))
	require.Equal(t, state, objectstate.Of(topic))
	require.Equal(t, settings, objectstate.Settings(topic))
}

func TestTheStoredFormIsFixed(t *testing.T) {
	state := objectstate.State{Replicas: 2, Inherited: []string{"tidemark.storage"}, Assigned: map[int32][]int32{0: {1, 2}, 7: {0}, 64: {3, 1}}}
	require.Equal(t, map[string]string{
		"tidemark.state.replicas": "2", "tidemark.state.inherited": "tidemark.storage",
		"tidemark.state.assigned.0": "0:1,2 7:0", "tidemark.state.assigned.1": "64:3,1",
	}, state.Join(nil))
}

func TestNodesOfPartitionsThatWereNeverAddedAreDropped(t *testing.T) {
	state := objectstate.State{Assigned: map[int32][]int32{0: {1}, 1: {2}, 100: {2}}}
	topic := stored(t, 1, state.Join(settings))
	saved := objectstate.Of(topic).Save(topic)
	require.Equal(t, map[int32][]int32{0: {1}}, objectstate.Of(stored(t, 200, saved.Configs)).Assigned)
}
