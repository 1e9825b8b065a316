package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

func TestCachesBeyondTheMemoryLimitPreventAStart(t *testing.T) {
	c := Config{DataDir: "/data", MemoryLimit: 1 << 30, Streams: streamhost.StreamConfig{CacheWALSize: 1 << 30}}
	require.ErrorContains(t, validate(c.WithDefaults()), "cache.wal_size 1073741824")
}
