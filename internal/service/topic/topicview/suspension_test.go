package topicview

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func TestDeletionCannotBeSuspendedWhileANodeMayIgnoreIt(t *testing.T) {
	suspend := backend.SetNodeConfigs{All: true, Settings: map[string]string{backend.DeletionSuspended: "true"}}
	catalog := New(1, nil, nil)

	_, _, err := catalog.PlanNodeConfigs(meta.Empty().WithLevel(meta.OldestLevel), suspend)
	require.ErrorAs(t, err, new(*topicconfig.InvalidError))
	require.ErrorContains(t, err, "release 0.11.0")

	_, _, err = catalog.PlanNodeConfigs(meta.Empty().WithLevel(meta.LevelRelease0110), suspend)
	require.NoError(t, err)
}
