package offline

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

func TestARestoreKeepsOutTheNodesThatIgnoreItsSuspension(t *testing.T) {
	before, err := storecatalog.Apply(meta.Empty(), meta.RegisterNode{Node: 1, ExpectedEpoch: -1},
		meta.AnnounceLevel{Node: 1, Level: meta.LevelRelease090}, meta.RaiseLevel{Level: meta.LevelRelease090, Nodes: []int32{1}})
	require.NoError(t, err)
	target := MetaSource{DataDir: t.TempDir()}
	plan, err := RestoreMeta(t.Context(), target, meta.Backup{ClusterID: "Qq4gz8EdTlWnzUUWzWtdtg", State: before},
		RestoreOptions{Execute: true, SkipProducerIDs: 1})
	require.NoError(t, err)
	require.True(t, plan.DeletionSuspended)

	restored, err := InspectMeta(t.Context(), target)
	require.NoError(t, err)
	_, err = storecatalog.Apply(restored.State, meta.AnnounceLevel{Node: 1, Level: meta.LevelRelease090})
	require.ErrorIs(t, err, meta.LevelTooLow)
}
