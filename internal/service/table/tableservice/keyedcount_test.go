package tableservice

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestACountOpensNoIdlePrimaryKeyBucket(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), `[1, 1] [1, 2] [2, 1]`, `[1, 2]`)
		require.EqualValues(t, 3, r.counted("").Rows)
		r.node.Restart()
		r.startService()
		r.node.Pass(time.Second)
		require.EqualValues(t, 3, r.counted("").Rows)
		require.Zero(t, r.node.Host.State().OpenBuckets)
		require.EqualValues(t, 2, r.counted("n = 1").Rows)
	})
}
