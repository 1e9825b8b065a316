package wal

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// TestAMarkIsNoRecordOfAStream: nothing that can be appended looks like one, and it fits into any window or is left out.
func TestAMarkIsNoRecordOfAStream(t *testing.T) {
	require.True(t, format.WALMark(0).IsMark())
	require.NoError(t, format.WALMark(math.MaxInt64-math.MaxInt64%format.Window).CheckAppend())
	for _, r := range []format.Record{
		format.Sentinel(), {Stream: format.MarkStream, Epoch: 1, Count: 1}, {Stream: format.MarkStream, Epoch: -1, Base: 1, Count: 1},
		{Stream: format.MarkStream, Epoch: -1, Count: 2}, {Stream: format.MarkStream, Epoch: -1, Count: 1, Payload: []byte("x")},
		{Stream: 7, Epoch: -1, Count: 1},
	} {
		require.False(t, r.IsMark())
	}
	full := Group{acked: format.Window, Size: format.Window - format.MarkSize + 1}
	require.Empty(t, full.object())
	full.Size--
	require.Equal(t, []format.Record{format.WALMark(format.Window)}, full.object())
}
