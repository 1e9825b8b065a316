package storecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func TestChangesOfMirrorsAreSavedAtOnceButNeedNoStore(t *testing.T) {
	for _, command := range []meta.Command{meta.CasKv{Key: "mirror/topics/orders"}, meta.DeleteKvIfMatches{Key: "mirror/mirrors/prod"}} {
		require.True(t, ShouldSave([]meta.Command{command}))
		require.False(t, MustSave(nil, []meta.Command{command}))
	}
}

func TestAChangeOfARetentionIsSavedAtOnceButNeedsNoStore(t *testing.T) {
	for _, command := range []meta.Command{meta.SetTopicConfigs{}, meta.CasKv{Key: placement.AllNodesKey}} {
		require.True(t, ShouldSave([]meta.Command{command}))
		require.False(t, MustSave(meta.Empty(), []meta.Command{command}))
	}
}
