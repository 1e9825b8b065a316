package topicview

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func TestAMovedTopicKeepsTheDefaultsThatObjectTopicsDoNotInherit(t *testing.T) {
	c := New(1, map[string]string{"cleanup.policy": "compact"}, nil)
	config, err := c.Resolve("orders", map[string]string{"max.message.bytes": "1000", "remote.storage.enable": "false"})
	require.NoError(t, err)
	overrides, err := c.MovedOverrides(&backend.Topic{Name: "orders", Config: config})
	require.NoError(t, err)
	require.Equal(t, map[string]string{
		"tidemark.storage": "object", "cleanup.policy": "compact", "retention.ms": "604800000", "max.message.bytes": "1000",
	}, overrides)
}
