package flightlimit_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

func TestAFrameIsSentWhenGRPCFreesIt(t *testing.T) {
	sent := false
	data, err := flightrpc.Codec{}.Marshal(&flightrpc.Frame{Body: [][]byte{{1}}, Sent: func() { sent = true }})
	require.NoError(t, err)
	require.False(t, sent)
	data.Free()
	require.True(t, sent)
}
