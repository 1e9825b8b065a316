package tier

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/vfs"
)

func TestAnEpochFileWithALateStartHidesNoObject(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|")
		h.cutPower(1)
		h.write("b|c|d")
		h.maintain()
		require.EqualValues(t, 3, h.offset(partition.EarliestLocal))
		restartWith := func(epochs string) {
			h.stop()
			require.NoError(t, vfs.RemoveAll(h.fs, "t-0/tidemark.synced.deleted")) // as an earlier release does
			require.NoError(t, vfs.WriteFileAtomic(h.fs, "t-0/leader-epoch-checkpoint", []byte(epochs)))
			h.start()
		}

		require.Empty(t, h.lateEpochs)
		restartWith("0\n2\n0 0\n1 3\n")
		require.Equal(t, "abcd", h.text())
		h.maintain()
		require.Equal(t, []kafkalog.EpochEntry{{Epoch: 1, Start: 1}}, h.lateEpochs, "it is reported once")

		h.epoch = 2
		restartWith("0\n2\n0 0\n2 3\n")
		_, err := h.log.Read(context.Background(), 1, partition.ReadUncommitted, 200, true)
		require.ErrorContains(t, err, "does not fit this replica's log")
		require.NotContains(t, err.Error(), "delete")
	})
}

func TestAnObjectWhoseKeyHasTooEarlyAnEpochIsRead(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		h.write("a|")
		h.cutPower(1)
		h.write("b|c|d")
		h.maintain()
		h.stop()
		key := h.keys()[1]
		require.Contains(t, key, "2_1_")
		content, err := h.store.Get(t.Context(), key)
		require.NoError(t, err)
		require.NoError(t, h.store.Put(t.Context(), strings.Replace(key, "2_1_", "2_0_", 1), content))
		require.NoError(t, h.store.Delete(t.Context(), key))
		h.start()
		require.Equal(t, "abcd", h.text())
	})
}
