package topicview

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompactedScheduledAndInternalTopicsFollowTheDefaultStorage(t *testing.T) {
	pairs := func(text string) map[string]string {
		parsed := map[string]string{}
		for pair := range strings.FieldsSeq(text) {
			name, value, _ := strings.Cut(pair, "=")
			parsed[name] = value
		}
		return parsed
	}
	const object, compact, scheduled = " tidemark.storage=object", " cleanup.policy=compact", " delivery.mode=scheduled"
	for _, c := range []struct{ topic, defaults, own, want string }{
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
		pinned := catalog.PinStorage(c.topic, pairs(c.own))
		require.Equal(t, pairs(c.want), pinned, "%+v", c)
		_, err := catalog.Resolve(c.topic, pinned)
		require.NoError(t, err)
	}
}
