package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

func TestTheSettingsOfStreamsInForceAreToldToAdministrators(t *testing.T) {
	c := Config{MemoryLimit: 2 << 30, Store: "s3://b", Streams: streamhost.StreamConfig{CacheWALSize: 64 << 20, WALBatchInterval: -1, StoreInflight: 9}}
	told := map[string][]string{}
	for _, s := range c.streamSettings() {
		require.NotEmpty(t, s.Doc)
		told[s.Name] = []string{s.Value, s.Default}
	}
	require.Equal(t, []string{"67108864", "89478485"}, told["cache.wal_size"])
	require.Equal(t, []string{"0", "250"}, told["wal.batch_interval"])
	require.Equal(t, "9", told["store.inflight"][0])
	require.Equal(t, []string{"600000", "600000"}, told["gc.grace"])
	require.Equal(t, []string{"0", "50"}, told["wal.blocked_interval"])
	require.Len(t, told, 20)
}

func TestCachesBeyondTheMemoryLimitPreventAStart(t *testing.T) {
	c := Config{DataDir: "/data", MemoryLimit: 1 << 30, Streams: streamhost.StreamConfig{CacheWALSize: 1 << 30}}
	require.ErrorContains(t, c.withDefaults().validate(), "cache.wal_size 1073741824")
}
