package tablethost_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestDamageThatAReadHasFoundIsReportedAfterARestartUntilItIsRepaired(t *testing.T) {
	run(t, meta.NewestLevel, protocol.Options{PrimaryKey: dayAndNKey}, func(t *testing.T, r *rig) {
		id := r.first()
		r.write(id)
		r.Restart() // takes a snapshot
		key := id.WriterSnapshotKey() + "/kv"
		manifest, _ := r.Meta.View().Get(key)
		putManifest := func(value []byte) {
			_, err := r.Meta.Do(t.Context(), meta.PutKv{Key: key, Value: value})
			require.NoError(t, err)
		}
		r.WhileStopped(func() { putManifest([]byte("{")) })
		_, err := r.Host.Reader(t.Context(), id)
		require.ErrorIs(t, err, tablet.ErrDataLoss)
		require.True(t, tablethost.Damaged(r.Meta.View(), id))

		r.Restart()
		r.Pass(time.Second)
		require.EqualValues(t, 1, r.Host.State().OfflineBuckets)

		putManifest(manifest.Value)
		r.Pass(time.Minute)
		require.False(t, tablethost.Damaged(r.Meta.View(), id))
		require.EqualValues(t, 1, r.read(id))
	})
}
