package lakehost

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/kafkalog"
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
