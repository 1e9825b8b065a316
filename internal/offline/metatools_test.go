package offline

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/table/storecatalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/topicconfig"
)

func TestOnlyPartitionsOnDiskAreMissingWithoutADirectory(t *testing.T) {
	state, err := storecatalog.Apply(meta.Empty(),
		meta.CreateTopic{ID: meta.TopicID{1}, Name: "disk", Partitions: 1},
		meta.CreateTopic{ID: meta.TopicID{2}, Name: "object", Partitions: 1, Configs: map[string]string{topicconfig.StorageName: "object"}},
		meta.CreateTopic{ID: meta.TopicID{3}, Name: "db.t", Partitions: 1, Configs: map[string]string{topicconfig.StorageName: "changelog"}})
	require.NoError(t, err)
	d, err := lockDataDir(t.Context(), t.TempDir(), false, true)
	require.NoError(t, err)
	missing, _, _ := d.compare(state)
	require.Equal(t, []string{"disk-0"}, missing)
	require.NoError(t, d.Root.Close())
}
