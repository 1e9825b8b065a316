package tablethost_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var dayAndNKey = []string{"day", "n"}

func (r *rig) reader(id meta.BucketID) *tablethost.Bucket {
	b, err := r.Host.Reader(r.t.Context(), id)
	require.NoError(r.t, err)
	return b
}

// read returns the number of changes or appended rows that a reader finds, and checks that a primary-key bucket has its one row.
func (r *rig) read(id meta.BucketID) int64 {
	b := r.reader(id)
	defer b.Release()
	read, err := b.Log.Read(r.t.Context(), logtablet.ReadRequest{To: math.MaxInt64, MaxBytes: 1 << 20})
	require.NoError(r.t, err)
	if b.KV != nil {
		scan, err := b.KV.Scan()
		require.NoError(r.t, err)
		defer scan.Close()
		rows, err := scan.Next(10)
		require.NoError(r.t, err)
		require.EqualValues(r.t, 1, rows.NumRows())
	}
	return read.Next
}

func (r *rig) writesToStore() (n int64) {
	for _, op := range []objstore.Op{objstore.OpPut, objstore.OpPutIfAbsent, objstore.OpCreate, objstore.OpList} {
		n += int64(r.Objects().Count(op))
	}
	return n
}

func TestReadingIdlePartitionsChangesNeitherTheMetadataNorTheStore(t *testing.T) {
	for _, key := range [][]string{nil, dayAndNKey} {
		run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: key}, func(t *testing.T, r *rig) {
			const days = 40 // more than there are readers
			for day := range days {
				r.write(r.partition(day))
				if day == days/2 {
					r.Restart() // which leaves snapshots, whereas the later ones are replayed
				}
			}
			r.Pass(2 * time.Minute)
			index, writes := r.Meta.View().Index(), r.writesToStore()
			for day := range days {
				require.EqualValues(t, 1, r.read(r.partition(day)))
			}
			require.Zero(t, r.open())
			require.Equal(t, index, r.Meta.View().Index())
			require.Equal(t, writes, r.writesToStore())
		})
	}
}

func TestAReaderKeepsItsRowsWhileLaterCallsSeeNewOnes(t *testing.T) {
	for _, key := range [][]string{nil, dayAndNKey} {
		run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: key}, func(t *testing.T, r *rig) {
			id := r.partition(1)
			r.write(id)
			r.Pass(2 * time.Minute)
			earlier := r.reader(id)
			r.write(id)
			end := r.read(id)
			require.Greater(t, end, int64(1))
			r.Pass(2 * time.Minute)
			require.Equal(t, end, r.read(id))
			require.NoError(t, earlier.Err())
			require.EqualValues(t, 1, earlier.Log.HighWatermark())
			earlier.Release()
		})
	}
}

func TestABackfillKeepsFewKeyedBucketsOpenAndUploadsNoSnapshotOfTinyOnes(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		for day := range 200 {
			r.write(r.partition(day))
			require.LessOrEqual(t, r.open(), 96)
		}
		r.Pass(2 * time.Minute)
		require.Zero(t, r.Host.State().Snapshots)
		rows, known := r.Host.StoredRows(r.partition(0), 1)
		require.True(t, known)
		require.EqualValues(t, 1, rows)
	})
}

func TestLogBucketsBeyondTheirShareOfMemoryCloseEarly(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay}, func(t *testing.T, r *rig) {
		r.MemoryLimit = 4 << 20 // enough for 42 buckets
		r.Restart()
		for day := range 40 {
			r.write(r.partition(day))
		}
		r.Pass(5 * time.Second)
		require.Equal(t, 40, r.open())

		for day := 40; day < 200; day++ {
			r.write(r.partition(day))
		}
		r.Pass(5 * time.Second)
		require.LessOrEqual(t, r.open(), 42)
		for day := range 200 {
			require.EqualValues(t, 1, r.read(r.partition(day)))
		}
	})
}

func TestKeyedBucketsThatAreAllHeldDoNotKeepAnotherFromOpening(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		for day := range 100 {
			defer r.hold(r.partition(day)).Release()
		}
		require.Equal(t, 100, r.open())
	})
}

func TestKeyedBucketsThatAwaitErasureMakeRoomByErasingAtOnce(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		for day := range 100 {
			id := r.partition(day)
			r.write(id)
			r.write(id)
			b := r.hold(id)
			require.NoError(t, b.Trim(t.Context(), 3))
			b.Release()
		}
		require.LessOrEqual(t, r.open(), 96)
	})
}
