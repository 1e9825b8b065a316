package mirrorstate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

func TestOrphansAreLookedForOnlyAfterAChangeThatCanMakeOne(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	mayOrphan := func(c meta.Command) bool {
		earlier := log.View()
		_, err := log.Do(t.Context(), c)
		require.NoError(t, err)
		return MayHaveNewOrphans(earlier, log.View())
	}
	require.True(t, MayHaveNewOrphans(nil, log.View()))
	require.True(t, mayOrphan(meta.PutKv{Key: topicPrefix + "t"}))
	require.False(t, mayOrphan(meta.PutKv{Key: "unrelated"}))
	require.False(t, mayOrphan(meta.CreateTopic{ID: meta.TopicID{1, 2}, Name: "t", Partitions: 1}))
	require.True(t, mayOrphan(meta.DeleteTopic{ID: meta.TopicID{1, 2}}))

	mirror := Mirror{Name: "m"}
	require.NoError(t, mirror.Save(t.Context(), log))
	withMirror := log.View()
	require.True(t, mayOrphan(meta.DeleteKv{Key: mirrorPrefix + "m"}))
	require.Equal(t, []string{"m"}, ChangedMirrors(withMirror, log.View()))
}
