package broker

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALargeAnswerReachesAClientThatReadsSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		const parts = 8
		go func() {
			for range parts {
				<-time.After(20 * time.Second)
				_, _ = io.CopyN(io.Discard, client, progressBytes)
			}
		}()
		written, err := newSink(server, 30*time.Second).Write(make([]byte, parts*progressBytes))
		require.NoError(t, err)
		require.Equal(t, parts*progressBytes, written)
	})
}
