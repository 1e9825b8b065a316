package topicadmin

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestChangelogTopicsLeaveRoomForOthers(t *testing.T) {
	changelog := map[string]string{topicconfig.StorageName: string(topicconfig.StorageChangelog)}
	state, _ := meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{
		meta.CreateTopic{ID: meta.TopicID{1}, Name: "orders", Partitions: 3},
		meta.CreateTopic{ID: meta.TopicID{2}, Name: "default.t", Partitions: 20_000, Configs: changelog},
	}})
	require.EqualValues(t, 20_003, state.PartitionCount())
	require.Equal(t, 3, limitedPartitions(state))
}
