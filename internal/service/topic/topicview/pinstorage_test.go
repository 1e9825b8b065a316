package topicview

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestCompactedScheduledAndInternalTopicsFollowTheDefaultStorageOnceAllNodesServeThem(t *testing.T) {
	pairs := func(text string) map[string]string {
		parsed := map[string]string{}
		for pair := range strings.FieldsSeq(text) {
			name, value, _ := strings.Cut(pair, "=")
			parsed[name] = value
		}
		return parsed
	}
	const object, compact, scheduled = " tidemark.storage=object", " cleanup.policy=compact", " delivery.mode=scheduled"
	for _, c := range []struct{ topic, defaults, own, upgraded string }{
		{"t", "", compact, compact + object},
		{"t", "", scheduled, scheduled + object},
		{"t", compact, "", compact + object},
		{"t", compact, object, compact + object},
		{"t", scheduled, "", scheduled + object},
		{"t", "", "remote.storage.enable=true", "remote.storage.enable=true"},
		{"__consumer_offsets", scheduled, compact, compact + object},
		{"__consumer_offsets", "", "", object},
	} {
		catalog := New(1, pairs(c.defaults+object), nil)
		require.Equal(t, pairs(c.own), catalog.PinStorage(c.topic, pairs(c.own), meta.LevelRecovery), "%+v", c)
		pinned := catalog.PinStorage(c.topic, pairs(c.own), meta.LevelRelease040)
		require.Equal(t, pairs(c.upgraded), pinned, "%+v", c)
		config, err := catalog.Resolve(c.topic, pinned)
		require.NoError(t, err)
		require.Equal(t, c.upgraded == object || config.Storage.OnDisk(), Storable(config, meta.LevelRecovery), "%+v", c)
	}
}
