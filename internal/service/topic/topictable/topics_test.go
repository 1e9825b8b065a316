package topictable

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// oneTopic has the same topic under every name.
type oneTopic struct {
	backend.Topics
	topic *backend.Topic
}

func (o oneTopic) ByName(string) (*backend.Topic, bool) { return o.topic, true }

type sourceOfOne struct {
	Source
	topics backend.Topics
}

func (s sourceOfOne) Topics() backend.Topics { return s.topics }

// A description or a scan asks this for every partition.
func TestFindingALeaderCopiesNothingOfALargeTopic(t *testing.T) {
	const partitions = 100_000
	topic := &backend.Topic{Partitions: make([]backend.Partition, partitions)}
	topic.Partitions[partitions-1].Leader = 7
	s := New(sourceOfOne{topics: oneTopic{topic: topic}}, nil, nil)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	leader, exists := s.Leader("big", partitions-1)
	runtime.ReadMemStats(&after)
	require.True(t, exists)
	require.EqualValues(t, 7, leader)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(partitions))
	for _, index := range []int32{-1, partitions} {
		_, exists = s.Leader("big", index)
		require.False(t, exists)
	}
}
