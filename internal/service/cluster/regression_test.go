package cluster

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// upgradedMember is node 1 with this release.
func upgradedMember(t *testing.T, log *meta.Log) *Member {
	member, err := meta.Join(t.Context(), log, meta.MemberOptions{Node: 1, Announce: true})
	require.NoError(t, err)
	t.Cleanup(member.Close)
	env := service.NewEnv(1, slog.New(slog.DiscardHandler), "")
	return &Member{o: Options{Meta: log, Member: member, Catalog: topicview.New(1, nil, nil), Env: env}}
}

func TestTheSuspensionOfDeletionIsInForceBeforeTheNodeFollowsTheMetadata(t *testing.T) {
	log, _ := oldCluster(t, oldNode{version: "0.10.0"})
	m := upgradedMember(t, log)

	require.NoError(t, m.suspendDeletion(t.Context()))
	require.True(t, m.o.Catalog.IsDeletionSuspended())
}

func TestNoNodeThatIgnoresASuspensionRunsBesideIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, keys := oldCluster(t, oldNode{version: "0.10.0"}, oldNode{version: "0.10.0", isLive: true})
		m := upgradedMember(t, log)
		require.ErrorContains(t, m.suspendDeletion(t.Context()), `node 2 is running version "0.10.0"`)
		require.False(t, topicview.SuspendsDeletion(log.View()))

		keys[0].Release()
		require.NoError(t, m.suspendDeletion(t.Context()))
		_, err := log.Do(t.Context(), meta.AnnounceLevel{Node: 2, Level: levelOfRelease["0.10.0"]})
		require.ErrorIs(t, err, meta.LevelTooLow, "node 2 cannot return with 0.10.0")
	})
}
