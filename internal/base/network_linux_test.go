package base_test

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// startSending writes more than the buffers hold over a connection that detects silence. sent gets the outcome.
func startSending(t *testing.T, prepare func(receiver net.Conn)) (sender, receiver net.Conn, sent chan error) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	sender, err = net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	receiver, err = listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _ = receiver.Close() })
	require.NoError(t, sender.(*net.TCPConn).SetWriteBuffer(64<<10))
	prepare(receiver)
	network.DetectSilence(sender, 100*time.Millisecond)
	sent = make(chan error, 1)
	go func() {
		_, err := sender.Write(make([]byte, 8<<20))
		_ = sender.Close()
		sent <- err
	}()
	return sender, receiver, sent
}

func onSocket(conn net.Conn, f func(fd int)) error {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { f(int(fd)) })
}

func TestAPeerThatDoesNotReadIsNotSilent(t *testing.T) {
	sender, receiver, sent := startSending(t, func(net.Conn) {})
	require.Eventually(t, func() bool {
		windowProbes := uint8(0)
		err := onSocket(sender, func(fd int) {
			if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				windowProbes = info.Backoff
			}
		})
		return err != nil || windowProbes >= 2 // the first comes after twice the timeout
	}, time.Minute, 10*time.Millisecond)
	_, _ = io.Copy(io.Discard, receiver)
	require.NoError(t, <-sent)
}

func TestAPeerWhosePacketsAreDroppedIsSilent(t *testing.T) {
	_, _, sent := startSending(t, func(receiver net.Conn) {
		dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
		require.NoError(t, onSocket(receiver, func(fd int) {
			require.NoError(t, unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll))
		}))
	})
	select {
	case err := <-sent:
		require.ErrorIs(t, err, syscall.ETIMEDOUT)
	case <-time.After(time.Minute):
		require.Fail(t, "the connection is still open")
	}
}
