package cluster

import (
	"log/slog"
	"testing"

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
	log, _ := oldCluster(t, oldNode{version: "0.11.0"})
	m := upgradedMember(t, log)

	require.NoError(t, m.suspendDeletion(t.Context()))
	require.True(t, m.o.Catalog.IsDeletionSuspended())
}
