package tablethost_test

import (
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAHoldKeepsUnreadRowsAndTheirPartitionButStopsNoTrim(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, RetentionMs: time.Minute.Milliseconds()}, func(t *testing.T, r *rig) {
		var read atomic.Int64
		read.Store(1)
		r.Hold = func(meta.BucketID) kafkalog.Hold { return kafkalog.Hold{From: read.Load(), Bytes: math.MaxInt64} }
		r.Restart()
		id := r.partition(1)
		r.write(id)
		r.write(id)
		r.Pass(30 * time.Minute)
		require.Equal(t, [2]int64{1, 2}, r.offsets(id))
		require.Positive(t, r.Host.BytesFrom(id, 1))
		require.Zero(t, r.Host.BytesFrom(id, 2))

		b := r.hold(id)
		require.NoError(t, b.Trim(t.Context(), 2))
		b.Release()
		r.Pass(2 * time.Hour)
		require.True(t, r.exists(id), "the reader has yet to notice the loss")
		read.Store(2)
		r.Pass(time.Hour)
		require.False(t, r.exists(id))
	})
}

func TestAnEmptiedKeyedPartitionStaysUntilItsViewsHaveNotedIt(t *testing.T) {
	options := protocol.Options{PartitionBy: byDay, PrimaryKey: []string{"day", "n"}, RetentionMs: time.Minute.Milliseconds()}
	run(t, meta.NewestLevel, options, func(t *testing.T, r *rig) {
		var isNoted atomic.Bool
		r.ViewHold = func(meta.BucketID) tablethost.ViewHold { return tablethost.ViewHold{NeedsPartition: !isNoted.Load()} }
		r.Restart()
		id := r.partition(1)
		r.write(id)
		r.write(id, arrowbatch.Delete)
		r.Pass(time.Hour)
		require.True(t, r.exists(id))
		isNoted.Store(true)
		r.Pass(30 * time.Minute)
		require.False(t, r.exists(id))
	})
}
