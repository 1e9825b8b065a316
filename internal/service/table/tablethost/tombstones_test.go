package tablethost_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAPartitionOfTombstonesIsRemovedWhenTheyExpire(t *testing.T) {
	options := protocol.Options{
		PartitionBy: byDay, PrimaryKey: []string{"day"}, RetentionMs: (10 * time.Minute).Milliseconds(),
		VersionColumn: "n", VersionedDeletes: true, DeleteRetentionMs: oneHour,
	}
	run(t, meta.NewestLevel, options, func(t *testing.T, r *rig) {
		kept, emptied := r.partition(1), r.partition(2)
		r.write(kept)
		r.write(emptied)
		r.write(emptied, arrowbatch.Delete)
		r.Pass(30 * time.Minute)
		r.write(emptied)
		r.Pass(5 * time.Minute)
		require.Equal(t, [2]int64{2, 2}, r.idleRange(emptied), "the late row is ignored")

		r.Restart()
		r.Pass(30 * time.Minute)
		require.False(t, r.exists(emptied))
		require.True(t, r.exists(kept))
	})
}
