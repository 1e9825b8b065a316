package cluster

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

func TestTheSuspensionOfDeletionIsInForceBeforeTheNodeFollowsTheMetadata(t *testing.T) {
	log, _ := oldCluster(t, oldNode{version: "0.10.0"})
	catalog := topicview.New(1, nil, nil)
	m := &Member{o: Options{Meta: log, Catalog: catalog, Env: service.NewEnv(1, slog.New(slog.DiscardHandler), "")}}

	require.NoError(t, m.suspendDeletion(t.Context()))
	require.True(t, catalog.IsDeletionSuspended())
}
