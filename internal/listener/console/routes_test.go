package console

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

func TestATypedTopicHasTheRightsOfItsTopic(t *testing.T) {
	for _, name := range []string{"kafka.notes", "kafka.notes@typed", "kafka.notes@17-3"} {
		require.Equal(t, auth.Topic("notes"), tableResource(name))
	}
}

func TestARefusalThatARetryWouldNotChangeDoesNotLookLikeAnOutage(t *testing.T) {
	require.Equal(t, http.StatusConflict, statusOf(tableservice.Errorf(tableservice.Precondition, "capture shop is paused")))
	require.Equal(t, http.StatusServiceUnavailable, statusOf(tableservice.ErrShutdown))
}
