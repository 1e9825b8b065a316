package offline

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

func TestOnlyDiskTopicsAreMissingWithoutADirectory(t *testing.T) {
	var commands []meta.Command
	for i, storage := range []topicconfig.Storage{topicconfig.StorageDisk, topicconfig.StorageObject, topicconfig.StorageChangelog} {
		commands = append(commands, meta.CreateTopic{
			ID: meta.TopicID{byte(i + 1)}, Name: string(storage), Partitions: 1, Configs: map[string]string{topicconfig.StorageName: string(storage)},
		})
	}
	state, _ := meta.Empty().Apply(1, meta.Entry{Commands: commands})
	require.Equal(t, 3, state.TopicCount())
	missing, _, _ := (&dataDir{Dir: &datadir.Dir{}}).compare(state)
	require.Equal(t, []string{"disk-0"}, missing)
}
