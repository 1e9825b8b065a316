package grouphost

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestShareDefaultsOutOfRangeAreRefusedByName(t *testing.T) {
	require.NoError(t, GroupConfig{MaxSessionTimeout: 10 * time.Second}.Validate())
	for name, c := range map[string]GroupConfig{
		"group.share.delivery.count.limit":       {ShareDeliveryLimit: 40_000},
		"group.share.record.lock.duration.ms":    {ShareLockDuration: 30 * time.Millisecond},
		"group.share.partition.max.record.locks": {ShareMaxLocks: -1},
		"share.session.timeout.ms":               {ShareSessionTimeout: time.Second},
	} {
		require.ErrorContains(t, c.Validate(), name)
	}
}
