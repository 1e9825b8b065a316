package offline

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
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

func TestTheEndsAfterALostWALNameATopicByItsName(t *testing.T) {
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrowbatch.EncodeSchema(arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil))
	state, err := storecatalog.Apply(meta.Empty(),
		meta.CreateTopic{ID: meta.TopicID{1}, Name: "clicks", Partitions: 1, Configs: map[string]string{topicconfig.StorageName: "object"}},
		meta.CreateTable{Name: meta.TopicTableName(meta.TopicID{1}), Buckets: 1, Options: []byte("{}"), Schema: schema},
		meta.CreateTable{Name: "db.t", Buckets: 1, Options: []byte("{}"), Schema: schema})
	require.NoError(t, err)
	require.ElementsMatch(t, []LogEnd{{Table: "kafka.clicks"}, {Table: "db.t"}}, logEnds(state, streamhost.WALRecord{}))
}
