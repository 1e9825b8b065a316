package meta_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

func TestOnlyTheBucketsThatACommandTouchesHaveChanged(t *testing.T) {
	l, tables := withTables(t, metatest.NewMemory("c").Join(), meta.Options{})
	changedBy := func(c meta.Command) []meta.BucketID {
		before := l.View()
		_, err := l.Do(background, c)
		require.NoError(t, err)
		return slices.Collect(maps.Keys(l.View().ChangedBuckets(before)))
	}
	id, err := tables.Create(background, meta.CreateTable{Name: "a", Buckets: 2, Schema: tableSchemas[0]})
	require.NoError(t, err)
	first := meta.BucketID{Table: id, Partition: meta.NoPartition}
	second := meta.BucketID{Table: id, Partition: meta.NoPartition, Bucket: 1}
	require.Len(t, l.View().ChangedBuckets(nil), 2)

	require.Len(t, changedBy(meta.CreateTable{Name: "b", Buckets: 3, Schema: tableSchemas[0]}), 3)
	require.Empty(t, changedBy(meta.PutKv{Key: "other", Value: []byte("1")}))
	require.Equal(t, []meta.BucketID{second}, changedBy(meta.LeadBucket{Node: 1, NodeEpoch: 1, Bucket: second}))
	require.Equal(t, []meta.BucketID{first}, changedBy(meta.PutKv{Key: first.WriterSnapshotKey() + "/lake", Value: []byte("1")}))
	require.ElementsMatch(t, []meta.BucketID{first, second}, changedBy(meta.DropTable{Table: id}))
}
