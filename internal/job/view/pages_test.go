package view

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func logAtLevel(t *testing.T, level meta.Level) *meta.Log {
	backend := metatest.NewMemory("c").Join()
	log, err := meta.Open(t.Context(), backend, meta.Options{})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, log.Close())
		require.NoError(t, backend.Close())
	})
	for _, command := range []meta.Command{
		meta.RegisterNode{Node: 1, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: 1, Level: level}, meta.RaiseLevel{Level: level, Nodes: []int32{1}},
	} {
		_, err := log.Do(t.Context(), command)
		require.NoError(t, err)
	}
	return log
}

func checkpointOfPartitions(count meta.PartitionID) checkpoint {
	p := position{Table: 2, Buckets: map[bucket]span{}}
	for partition := range count {
		p.Buckets[bucket{partition: partition}] = span{End: 1_000_000}
	}
	return checkpoint{Sources: moment{"log": p}}
}

func TestARoundStoresOnlyTheOffsetsNearThoseThatChanged(t *testing.T) {
	const partitions = 1095
	log := logAtLevel(t, meta.LevelRelease080)
	random := rand.New(rand.NewPCG(sweep.Seed(t), 0))
	key := checkpointKey(1)
	c := checkpointOfPartitions(partitions)
	for round := range meta.PartitionID(40) {
		require.NoError(t, saveRecord(t.Context(), log, key, c.stored, c))
		require.ErrorIs(t, saveRecord(t.Context(), log, key, c.stored, checkpoint{}), errOtherOwner)
		loaded, err := loadCheckpoint(log.View(), 1)
		require.NoError(t, err)
		c.stored = loaded.stored
		require.Equal(t, c, loaded)
		require.LessOrEqual(t, len(deletePages(log.View(), key)), partitions/pagePartitions+6, "unused pages are deleted")

		c.Kept = []snapshot{{Inputs: c.Sources}}
		buckets := maps.Clone(c.Sources["log"].Buckets)
		delete(buckets, bucket{partition: round})
		buckets[bucket{partition: partitions + round}] = span{End: 1}
		buckets[bucket{partition: meta.PartitionID(random.IntN(partitions))}] = span{Start: 1, End: random.Int64()}
		c.Sources = moment{"log": {Table: 2, Buckets: buckets}}
		command := replaceRecord(log.View(), key, c.stored, c)
		written := 0
		for _, put := range command.Put {
			written += len(put.Value)
		}
		require.Less(t, written, len(jobrecord.Encode(c))/10)
		require.False(t, storecatalog.MustSave(log.View(), []meta.Command{command}), "a round does not wait for the catalog")
	}
}

func TestACheckpointOfAnEarlierReleaseWithoutPagesIsRead(t *testing.T) {
	log := logAtLevel(t, meta.NewestLevel)
	c := checkpointOfPartitions(100)
	_, err := log.Do(t.Context(), jobrecord.Put(checkpointKey(1), c))
	require.NoError(t, err)
	loaded, err := loadCheckpoint(log.View(), 1)
	require.NoError(t, err)
	require.Equal(t, c.Sources, loaded.Sources)
}

func TestACheckpointWithoutOneOfItsPagesIsAnError(t *testing.T) {
	log := logAtLevel(t, meta.LevelRelease080)
	require.NoError(t, saveRecord(t.Context(), log, checkpointKey(1), 0, checkpointOfPartitions(100)))
	lost := deletePages(log.View(), checkpointKey(1))[0]
	_, err := log.Do(t.Context(), lost)
	require.NoError(t, err)
	_, err = loadCheckpoint(log.View(), 1)
	require.ErrorContains(t, err, lost.Key)
}
