package tablethost_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestRetentionEmptiesAClosedTableWhoseCommitTimesLieInTheFuture(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{RetentionMs: oneHour}, func(t *testing.T, r *rig) {
		const year = 365 * 24 * time.Hour
		r.Jump(year)
		r.write(r.first())
		r.Pass(time.Minute)
		require.Zero(t, r.open())
		r.Jump(-year)
		for range 5 {
			r.Pass(10 * time.Minute)
		}
		require.Equal(t, [2]int64{0, 1}, r.idleRange(r.first()))
		for range 4 {
			r.Pass(10 * time.Minute)
		}
		require.Equal(t, [2]int64{1, 1}, r.idleRange(r.first()))
	})
}
