package clientauth

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
	"golang.org/x/sys/unix"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// silenceTimeout returns the timeout of [network.DetectSilence], half of which passes before the first keepalive probe.
func silenceTimeout(t *testing.T, conn net.Conn) time.Duration {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	var seconds int
	require.NoError(t, raw.Control(func(fd uintptr) { seconds, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE) }))
	require.NoError(t, err)
	return 2 * time.Duration(seconds) * time.Second
}

type connectHook chan net.Conn

func (h connectHook) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, conn net.Conn, _ error) {
	select {
	case h <- conn:
	default:
	}
}

func TestConnectionsOfCommandsNoticeLostPackets(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	var s Settings
	conn, err := s.Dial(t.Context(), "tcp", listener.Addr().String())
	require.NoError(t, err)
	require.Equal(t, network.SilenceTimeout, silenceTimeout(t, conn))
	require.NoError(t, conn.Close())

	connected := make(connectHook, 1)
	withoutHandshake := kgo.MaxVersions(kversion.V0_9_0())
	client, err := kgo.NewClient(append(s.Kafka(),
		kgo.SeedBrokers(listener.Addr().String()), kgo.WithHooks(connected), withoutHandshake, kgo.RequestTimeoutOverhead(10*time.Minute))...)
	require.NoError(t, err)
	defer client.Close()
	client.ForceMetadataRefresh()
	require.Equal(t, network.SilenceTimeout, silenceTimeout(t, <-connected))
}
