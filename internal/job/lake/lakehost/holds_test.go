package lakehost

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestRetentionByAgeKeepsHeldRowsInTheLakeAndInTheLog(t *testing.T) {
	options := logOptions()
	options.Buckets = 1
	options.RetentionMs = (2 * settle).Milliseconds()
	run(t, options, func(r *rig) {
		table, _ := r.node.Meta.View().Table("default.t")
		id := meta.BucketID{Table: table.ID, Partition: meta.NoPartition}
		r.write("[1,1]")
		r.write("[1,2]")
		r.pass(settle)
		require.Zero(r, r.node.Host.BytesFrom(id, 0), "the rows are only in the lake")

		r.hold.Store(&kafkalog.Hold{From: 1, Bytes: math.MaxInt64})
		r.write("[1,3]")
		r.pass(4 * settle)
		require.Equal(r, "[1,2] [1,3]", r.all())
		require.Positive(r, r.node.Host.BytesFrom(id, 1))

		r.hold.Store(nil)
		r.pass(settle)
		require.Empty(r, r.all())
	})
}

func TestAnIdleLakeLosesRemovedRowsWhenTheViewsHavePassedThem(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.viewHold.Store(&tablethost.ViewHold{Wait: time.Hour})
		r.write("[1,1] [1,2]")
		r.pass(settle)
		r.trim(1)
		r.node.Pass(30 * time.Minute)
		require.Equal(r, "[1,2]", r.all())
		require.Equal(r, "[1,1] [1,2]", r.inLake())

		r.viewHold.Store(&tablethost.ViewHold{From: 1, Wait: time.Hour})
		r.pass(settle)
		require.Equal(r, "[1,2]", r.inLake())
	})
}

func TestRemovedRowsAreOutOfRangeOnceTheirLakeIsDropped(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.viewHold.Store(&tablethost.ViewHold{Wait: 24 * time.Hour})
		r.write("[1,1]")
		r.pass(settle)
		r.trim(1)
		require.NoError(r, r.alter(protocol.Alteration{Lake: new(false)}))
		r.node.Pass(maxPause)
		require.False(r, r.state().Published())

		reader := r.host.History(meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition})
		defer reader.Close()
		_, err := reader.Read(r.ctx, tableservice.ReadRequest{To: 1, MaxRows: 1, MaxBytes: 1, Columns: r.table().Newest(), Counters: &protocol.ScanCounters{}})
		require.Equal(r, tableservice.OutOfRange, tableservice.KindOf(err), err)
	})
}
