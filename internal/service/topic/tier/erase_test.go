package tier

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDeletedRecordsLeaveAnObjectThatHasLaterOnes(t *testing.T) {
	run(t, func(t *testing.T, h *host) {
		secret, kept := strings.Repeat("s", 400<<10), strings.Repeat("k", 400<<10) // two fill a chunk
		for _, value := range []string{secret, secret, secret, kept, kept} {
			h.append(time.Now().UnixMilli(), value)
		}
		h.write("|a|")
		h.maintain()
		_, err := h.log.DeleteRecords(3)
		require.NoError(t, err)
		h.maintain()
		before := h.keys()
		<-time.After(defaultEraseAfter)
		h.maintain()
		require.NotEqual(t, before, h.keys())
		require.Len(t, h.keys(), len(before))
		for _, key := range h.keys() {
			data, err := h.store.Get(t.Context(), key)
			require.NoError(t, err)
			require.False(t, strings.Contains(string(data), secret[:100]), key)
		}
		require.True(t, h.text() == kept+kept+"a")
		h.cutPower(1)
		h.maintain()
		require.True(t, h.text() == kept+kept+"a")
	})
}
