package flightrpc

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFrameIsSentWhenGRPCFreesIt(t *testing.T) {
	sent := false
	data, err := Codec{}.Marshal(&Frame{Body: [][]byte{{1}}, Sent: func() { sent = true }})
	require.NoError(t, err)
	require.False(t, sent)
	data.Free()
	require.True(t, sent)
}
