package command

import (
	"bytes"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// manager listens as a service manager does, and returns the name of its socket and what it is told, a datagram a call.
func manager(t *testing.T) (socket string, next func() string) {
	t.Helper()
	socket = filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	return socket, func() string {
		deadline, _ := within(t).Deadline()
		require.NoError(t, conn.SetReadDeadline(deadline))
		buf := make([]byte, 4096)
		n, err := conn.Read(buf)
		require.NoError(t, err)
		return string(buf[:n])
	}
}

func TestF60_AServiceManagerIsToldWhenTheServerIsReadyAndWhenItStops(t *testing.T) {
	socket, next := manager(t)
	t.Setenv("NOTIFY_SOCKET", socket)
	out, errs, stop := background(t, "serve", "--data-dir", t.TempDir(), "--kafka-listen", "127.0.0.1:0", "--http-listen", "off")
	// Which step the first message names depends on how far the start is when it is made.
	require.True(t, strings.HasPrefix(next(), "EXTEND_TIMEOUT_USEC=60000000\nSTATUS="))
	require.Equal(t, "READY=1\nSTATUS=serving", next())
	out.waitFor(t, "ready\n")
	require.Equal(t, ExitOK, stop())
	require.Equal(t, "STOPPING=1\nSTATUS=stopping", next())
	require.NotContains(t, errs.String(), "level=WARN")
}

func TestAServiceManagerThatIsNotThereKeepsNobodyFromServing(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "nobody"))
	_, errs, stop := serving(t, "--data-dir", t.TempDir(), "--kafka-listen", "127.0.0.1:0", "--http-listen", "off")
	require.Equal(t, ExitOK, stop())
	require.Equal(t, 1, bytes.Count([]byte(errs.String()), []byte("the service manager cannot be reached")))
}
