package storecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestChangesOfMirrorsAreSavedAtOnceButNeedNoStore(t *testing.T) {
	for _, command := range []meta.Command{meta.CasKv{Key: "mirror/topics/orders"}, meta.DeleteKvIfMatches{Key: "mirror/mirrors/prod"}} {
		require.True(t, ChangesAccess([]meta.Command{command}))
		require.False(t, MustSave(nil, []meta.Command{command}))
	}
}
