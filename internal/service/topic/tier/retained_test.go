package tier

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

func TestTurningTieringOffOutlastsItsConfirmation(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|b|c")
		h.maintain()
		h.set(map[string]string{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
		h.set(map[string]string{"remote.log.delete.on.disable": "false", "cleanup.policy": "compact"})
		h.write("|")
		cleanable, err := h.log.Cleanable()
		require.NoError(t, err)
		require.Zero(t, cleanable, "older records are still readable")
		h.maintain()
		require.Empty(t, h.keys())
		require.Equal(t, "c", h.text())
		cleanable, err = h.log.Cleanable()
		require.NoError(t, err)
		require.True(t, cleanable.Due)
	})
}

func TestALogWithOutdatedSettingsDeletesNoObject(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|b|c")
		h.maintain()
		outdated := h.config()
		outdated.RemoteStorageEnable = false
		h.log.SetConfig(outdated)
		h.maintain()
		require.Equal(t, "abc", h.text())
	})
}

func TestTheLargestTimestampIsThatOfARetainedRecord(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		now := time.Now().UnixMilli()
		for i, later := range []int64{900, 100, 500, 200, 300, 250} {
			h.append(now-1000+later, "x")
			if i == 3 || i == 5 {
				h.write("|")
			}
		}
		h.write("y")
		h.maintain()
		require.EqualValues(t, 6, h.offset(partition.EarliestLocal))
		for start, want := range []int64{0, 2, 2, 4, 4, 5} {
			_, err := h.log.Trim(int64(start))
			require.NoError(t, err)
			found, ok, err := h.manager.Find(t.Context(), h.log, partition.MaxTimestamp)
			require.NoError(t, err)
			require.True(t, ok)
			require.Equal(t, want, found.Offset, "from %d", start)
		}
	})
}
