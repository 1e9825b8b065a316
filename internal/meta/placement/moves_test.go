package placement_test

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func TestTheBucketsOfAMovingTopicFollowItsLeaders(t *testing.T) {
	m := newMetadata(3, 1)
	m.createTopic(1, 6, 3)
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil)
	m.apply(movestate.Move{Topic: topicID(1)}.Save(),
		meta.CreateTable{Name: meta.TopicTableName(topicID(1)), Buckets: 6, Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(schema)})
	for _, change := range []func(){func() {}, func() { m.setState(2, meta.BrokerFenced) }, func() { m.setState(2, meta.BrokerActive) }} {
		change()
		m.apply(placement.Plan(m.State, placement.Policy{})...)
		m.apply(placement.MovingBuckets(m.State)...)
		require.Empty(t, placement.Buckets(m.State, nil))
		topic, _ := m.TopicByID(topicID(1))
		for id, b := range placement.AllBuckets(m.State) {
			require.Equal(t, topic.Assignment(id.Bucket).Leader, b.Node)
		}
	}
	m.apply(meta.DeleteKv{Key: movestate.Key(topicID(1))})
	require.Len(t, placement.Buckets(m.State, nil), 2, "the node that came back gets its share")
}
