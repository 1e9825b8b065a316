package tablethost_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// first is the first bucket of a table without partitions.
func (r *rig) first() meta.BucketID {
	return meta.BucketID{Table: r.table.ID, Partition: meta.NoPartition}
}

func TestAnIdleTableIsClosedAndReadWithoutOpeningIt(t *testing.T) {
	for _, key := range [][]string{nil, dayAndNKey} {
		run(t, meta.NewestLevel, protocol.Options{Buckets: 4, PrimaryKey: key}, func(t *testing.T, r *rig) {
			r.Pass(time.Second)
			require.Zero(t, r.open())
			r.write(r.first())
			require.Equal(t, 1, r.open())
			r.Pass(time.Minute)
			require.Zero(t, r.open())

			r.Restart()
			r.Pass(time.Second)
			index, writes := r.Meta.View().Index(), r.writesToStore()
			require.EqualValues(t, 1, r.read(r.first()))
			require.Zero(t, r.open())
			require.Equal(t, index, r.Meta.View().Index())
			require.Equal(t, writes, r.writesToStore())
		})
	}
}

func TestTablesStayOpenUntilNoNodeOfRelease050IsLeft(t *testing.T) {
	run(t, meta.LevelRebuild, protocol.Options{Buckets: 2, PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		r.write(r.first())
		r.Pass(time.Hour)
		require.Equal(t, 2, r.open())
		r.RaiseLevel(meta.LevelRelease060)
		r.Pass(time.Minute)
		require.Zero(t, r.open())
		require.EqualValues(t, 1, r.read(r.first()))
	})
}

func TestATableThatIsWrittenEveryFewMinutesIsNotOpenedEachTime(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		for range 10 {
			r.write(r.first())
			r.Pass(5 * time.Minute)
		}
		placed, _ := r.Meta.View().Bucket(r.first())
		require.EqualValues(t, 1, placed.LeaderEpoch)
		r.Pass(20 * time.Minute)
		require.Zero(t, r.open())
	})
}

func TestRetentionEmptiesAndErasesAClosedTableButKeepsIt(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{RetentionMs: oneHour}, func(t *testing.T, r *rig) {
		r.write(r.first())
		r.Pass(time.Minute)
		require.Zero(t, r.open())
		for range 24 {
			r.Pass(10 * time.Minute)
		}
		require.Equal(t, [2]int64{1, 1}, r.idleRange(r.first()))
		placed, _ := r.Meta.View().Bucket(r.first())
		require.Zero(t, r.Meta.View().StreamBytes(placed.Stream))
		removed, left, err := r.Host.RemoveEmptyPartitions(t.Context(), r.table.ID)
		require.NoError(t, err)
		require.Zero(t, removed+len(left))
	})
}

func TestAClosedChangelogKnowsWhenItsLastTrimmedChangeWasCommitted(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		trimmedMs := r.Now().UnixMilli()
		r.write(r.first())
		r.Pass(time.Hour)
		r.write(r.first())
		r.Pass(time.Hour)
		b := r.hold(r.first())
		require.NoError(t, b.Trim(t.Context(), 1))
		b.Release()
		for range 12 {
			r.Pass(10 * time.Minute)
		}
		summary, _, idle := r.Host.Idle(r.first())
		require.True(t, idle)
		require.Equal(t, trimmedMs, summary.TrimmedUntil)
	})
}

func TestTheCopyOfAClosedLogIsCurrentUntilItsBucketOpens(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		r.write(r.first())
		log, _ := r.Host.ClosedLog(r.first())
		require.Nil(t, log)
		r.Pass(time.Minute)
		log, isCurrent := r.Host.ClosedLog(r.first())
		require.EqualValues(t, 1, log.HighWatermark())
		require.True(t, isCurrent())
		r.write(r.first())
		require.False(t, isCurrent())
		r.Pass(time.Hour)
		require.False(t, isCurrent())
	})
}

func TestAPartitionThatIsOpenBeforeTheReconcilerSeesItDoesNotRestartTheSweep(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay}, func(t *testing.T, r *rig) {
		id := r.partition(1)
		r.write(id)
		require.False(t, r.Host.AdoptionRestartsSweep(id))
		r.Pass(time.Minute)
		require.True(t, r.Host.AdoptionRestartsSweep(id))
	})
}
