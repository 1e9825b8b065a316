package storecatalog

import (
	"errors"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

var newestLevel = []meta.Command{
	meta.RegisterNode{Node: 1, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: 1, Level: meta.NewestLevel},
	meta.RaiseLevel{Level: meta.NewestLevel, Nodes: []int32{1}},
}

func largeTable() []meta.Command {
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrowbatch.EncodeSchema(arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil))
	return []meta.Command{
		meta.CreateTable{Name: "db.t", Kind: meta.LogTable, Partitioned: true, Buckets: manyStreams, Options: []byte("{}"), Schema: schema},
		meta.CreatePartition{Table: 1, Key: "a"}, meta.CreatePartition{Table: 1, Key: "b"},
	}
}

func TestLargeMetadataIsRenewedTwiceAfterARemovalAndOtherwiseRarely(t *testing.T) {
	state := meta.Empty()
	apply := func(commands ...meta.Command) {
		var err error
		state, err = Apply(state, commands...)
		require.NoError(t, err)
	}
	var schedule RenewalSchedule
	isRedundant := true
	renewalsIn := func(periods int, outcome error) (count int) {
		for range periods {
			apply(meta.PutKv{Key: "lake/tables/1"})
			schedule.RunIfDue(state, func() bool { return isRedundant }, func() error {
				count++
				return outcome
			})
		}
		return count
	}
	apply(newestLevel...)
	apply(meta.PutKv{Key: "security/credential/ana"})
	require.Equal(t, 12, renewalsIn(12, nil), "small metadata")

	apply(largeTable()...)
	require.Equal(t, 2, renewalsIn(12, nil))

	for _, removal := range []meta.Command{meta.DropPartition{Table: 1, Partition: 1}, meta.DeleteKv{Key: "security/credential/ana"}} {
		apply(removal)
		require.Equal(t, 3, renewalsIn(3, errors.New("denied")))
		require.Equal(t, 2, renewalsIn(2, nil))
		require.Zero(t, renewalsIn(2, nil))
	}
	isRedundant = false
	require.Equal(t, 3, renewalsIn(3, nil))
}

func TestALargeCatalogLosesNoChangeWithOneObjectAndStillErases(t *testing.T) {
	ctx, store := t.Context(), mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	for _, command := range append(newestLevel, largeTable()...) {
		_, err := n.log.Do(ctx, command)
		require.NoError(t, err)
	}
	n.putAndSave("key", "first")
	require.False(t, n.IsRedundant(ctx), "the only snapshot")
	n.put("key", "second")
	require.NoError(t, n.Renew(ctx))
	for i := range 5 {
		n.putAndSave("key", i)
		require.True(t, n.IsRedundant(ctx))
	}
	l, err := list(ctx, store, "c")
	require.NoError(t, err)
	for _, s := range l[:len(l)-1] {
		data, err := store.Get(ctx, s.info.Key)
		require.NoError(t, err)
		require.NoError(t, store.Put(ctx, s.info.Key, data[:len(data)/2]))
		value, loaded := loadValue(t, store, "key")
		require.NoError(t, loaded.Damage, s.name())
		require.Equal(t, "4", value, s.name())
		require.NoError(t, store.Put(ctx, s.info.Key, data))
	}
	require.NoError(t, store.Delete(ctx, l[len(l)-3].info.Key))
	require.False(t, n.IsRedundant(ctx))

	n.put("key", "secret")
	n.put("key", "public")
	replaced := n.log.View().Index()
	require.NoError(t, n.Renew(ctx))
	require.NoError(t, n.Renew(ctx))
	l, err = list(ctx, store, "c")
	require.NoError(t, err)
	for _, s := range l {
		require.GreaterOrEqual(t, s.to, replaced, s.name())
		require.True(t, s.isSnapshot() || s.from > replaced, s.name())
	}
}
