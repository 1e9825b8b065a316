package tablethost_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestLocalCopiesOfSnapshotsOutliveARestartButNotTheirBucket(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *rig){
		"idle": func(_ *testing.T, r *rig) { r.Pass(2 * time.Minute) },
		"dropped": func(t *testing.T, r *rig) {
			require.NoError(t, r.Catalog.Drop(t.Context(), r.table))
			r.Pass(time.Second)
		},
		"never opened again": func(_ *testing.T, r *rig) {
			r.Restart()
			r.Pass(kvtablet.KeepTime + time.Second)
		},
	} {
		dir := t.TempDir() // of the outer test, so that it is removed after the host has closed
		run(t, meta.NewestLevel, protocol.Options{PartitionBy: byDay, PrimaryKey: byDay}, func(t *testing.T, r *rig) {
			r.KVDir = dir
			copies := func() []string {
				names, err := filepath.Glob(filepath.Join(r.KVDir, "snapshots", "*", "*"))
				require.NoError(t, err)
				return names
			}
			r.Restart()
			id := r.partition(1)
			r.write(id)
			r.Restart()
			require.Len(t, copies(), 1, name)
			r.hold(id).Release()
			end(t, r)
			require.Empty(t, copies(), name)
		})
	}
}
