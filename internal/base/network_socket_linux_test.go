package base_test

import (
	"bytes"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// socketPair returns a connection for requests, and its plain peer.
func socketPair(t *testing.T) (socket net.Conn, peer *net.TCPConn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	dialed, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	accepted, err := listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = dialed.Close()
		_ = accepted.Close()
	})
	return network.ForRequests(accepted), dialed.(*net.TCPConn)
}

func TestASocketCarriesMoreThanItsBuffersHold(t *testing.T) {
	socket, peer := socketPair(t)
	sent := bytes.Repeat([]byte("0123456789a"), 1<<20)
	go func() {
		_, _ = io.CopyN(peer, peer, int64(len(sent)))
		_ = peer.Close()
	}()
	written := make(chan error, 1)
	go func() {
		_, err := socket.Write(sent)
		written <- err
	}()
	got, err := io.ReadAll(socket)
	require.NoError(t, err)
	require.NoError(t, <-written)
	require.True(t, bytes.Equal(sent, got))
}

func TestOnlyTheLastDeadlineOfASocketCounts(t *testing.T) {
	socket, peer := socketPair(t)
	_, err := peer.Write([]byte("abc"))
	require.NoError(t, err)
	raw, err := socket.(syscall.Conn).SyscallConn()
	require.NoError(t, err)
	past, future := time.Unix(1, 0), time.Now().Add(time.Hour)
	for _, use := range []func() error{
		func() error { _, err := socket.Read(make([]byte, 1)); return err },
		func() error { _, err := socket.Write([]byte("x")); return err },
		func() error { return raw.Write(func(uintptr) bool { return true }) },
	} {
		for _, last := range []time.Time{future, {}} {
			require.NoError(t, socket.SetDeadline(past))
			require.ErrorIs(t, use(), os.ErrDeadlineExceeded)
			require.NoError(t, socket.SetDeadline(last))
			require.NoError(t, use())
		}
	}
}

func TestAReadOfASocketEndsAtADeadlineThatWasMoved(t *testing.T) {
	for _, first := range []time.Duration{-time.Hour, time.Millisecond, time.Hour} {
		socket, _ := socketPair(t)
		require.NoError(t, socket.SetReadDeadline(time.Now().Add(first)))
		last := time.Now().Add(5 * time.Millisecond)
		require.NoError(t, socket.SetReadDeadline(last))
		_, err := socket.Read(make([]byte, 1))
		var failure net.Error
		require.ErrorAs(t, err, &failure)
		require.True(t, failure.Timeout())
		require.False(t, time.Now().Before(last))
	}
}

func TestASocketFailsWithTheUsualErrors(t *testing.T) {
	socket, peer := socketPair(t)
	require.NoError(t, peer.SetLinger(0))
	require.NoError(t, peer.Close())
	_, err := socket.Read(make([]byte, 1))
	require.ErrorIs(t, err, syscall.ECONNRESET)
	_, err = socket.Write([]byte("x"))
	require.ErrorIs(t, err, syscall.EPIPE)
	require.NoError(t, socket.Close())
	_, err = socket.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)
}
