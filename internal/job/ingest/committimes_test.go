package ingest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestStoredTimesAreNeverTooEarlyAndStayWithinTheirMemory(t *testing.T) {
	// Each round has ten records. One bucket stores the even ones, and another the odd ones 3 ms later.
	const roundMs, firstRound = 100, 5
	for rounds, maxLateMs := range map[int64]int64{20: 3, maxTimeMarks: 8 * roundMs} {
		times := newStoredTimes(maxTimeMarks)
		for bucket := range int64(2) {
			for round := int64(firstRound); round < rounds; round++ {
				times.add([]protocol.SourceRange{{First: 10*round + bucket, Last: 10*round + 8 + bucket}}, round*roundMs+3*bucket)
			}
		}
		require.LessOrEqual(t, times.count, maxTimeMarks)
		times.compact()
		for offset := int64(0); offset < 10*rounds; offset += 1 + rounds/999 {
			storedMs := max(offset/10, firstRound)*roundMs + 3*(offset%2)
			got := times.of(&convert.Record{Offset: offset})
			if offset >= 10*firstRound {
				require.GreaterOrEqual(t, got, storedMs, offset)
			}
			require.InDelta(t, storedMs, got, float64(maxLateMs), offset)
		}
		require.Equal(t, notStored, times.of(&convert.Record{Offset: 10 * rounds}))
		require.Equal(t, notStored, times.of(&convert.Record{Partition: 1}))
	}
}
