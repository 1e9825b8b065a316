package broker

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestNoRequestLosesTheStateOfACoordinator(t *testing.T) {
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		r := newRig(t)
		c := r.dial()
		create := func(policy string) int16 {
			return do[*kmsg.CreateTopicsResponse](c, createRequest(7, newTopicRequest(name, 2, 1, "cleanup.policy", policy))).Topics[0].ErrorCode
		}
		require.Equal(t, codeInvalidConfig, create("delete"))
		require.Equal(t, codeNone, create("compact"))
		require.Equal(t, codeInvalidTopicException, do[*kmsg.CreatePartitionsResponse](c, growRequest(3, growTo(name, 3))).Topics[0].ErrorCode)
		require.Equal(t, codeInvalidTopicException, do[*kmsg.DeleteTopicsResponse](c, deleteByName(6, name)).Topics[0].ErrorCode)
		for change, want := range map[alteration]int16{
			{"cleanup.policy", opSet, "delete"}:    codeInvalidConfig,
			{"cleanup.policy", opAppend, "delete"}: codeInvalidConfig,
			{"delivery.mode", opSet, "scheduled"}:  codeInvalidConfig,
			{"segment.ms", opSet, "60000"}:         codeNone,
		} {
			code, _ := c.alter(1, altering(resourceTopic, name, change))
			require.Equal(t, want, code, change)
		}
		require.Equal(t, map[string]string{"cleanup.policy": "compact", "segment.ms": "60000"}, r.overrides(name))
	}
}
