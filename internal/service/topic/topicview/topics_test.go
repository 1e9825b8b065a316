package topicview

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
)

func TestAChangelogsDefinitionFollowsItsTopicAndNotItsBuckets(t *testing.T) {
	state := meta.Empty()
	apply := func(command meta.Command) {
		var results []meta.Result
		state, results = state.Apply(state.Index()+1, meta.Entry{Commands: []meta.Command{command}})
		require.NoError(t, results[0].Err())
	}
	key := arrow.Field{Name: "k", Type: arrow.PrimitiveTypes.Int64, Metadata: arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})}
	schema := arrowbatch.EncodeSchema(arrow.NewSchema([]arrow.Field{key}, nil))
	apply(meta.CreateTable{Name: "t", Buckets: 1, Options: []byte("{}"), Schema: schema})
	table, _ := state.Table("t")
	id := changelogmap.TopicID("cluster", table.ID, 0)
	apply(meta.CreateTopic{Name: "t", ID: id, Partitions: 1, Configs: settings("tidemark.storage=changelog")})
	c := New(1, nil, nil)
	topic, _ := state.TopicByID(id)
	first := c.Definition(state, topic)

	apply(meta.AddBuckets{Table: table.ID, Expected: 1, Count: 1})
	require.Same(t, first, c.Definition(state, topic))
	require.NotSame(t, first, c.Topic(state, topic))

	apply(meta.CreatePartitions{ID: id, Expected: 1, Total: 2})
	topic, _ = state.TopicByID(id)
	require.Len(t, c.Definition(state, topic).Partitions, 2)
}
