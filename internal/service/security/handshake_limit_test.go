package security

import (
	"crypto/tls"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/pending"
)

func TestHandshakesWithoutALoginAreLimitedForEachHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l handshakeLimiter
		stranger, user := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		began := time.Now()
		for range handshakeBurst + 100 {
			require.NoError(t, l.wait(t.Context(), stranger))
		}
		for range 3 * handshakeBurst {
			require.NoError(t, l.wait(t.Context(), user))
			l.loggedIn(user)
		}
		require.Equal(t, time.Second, time.Since(began), "only the stranger's last hundred waited")

		<-time.After(time.Minute)
		require.NoError(t, l.wait(t.Context(), user))
		require.Len(t, l.emptyAt, 1, "a quiet host is forgotten")
	})
}

type connFrom struct {
	net.Conn
	host netip.Addr
}

func (c connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.host, 1))
}

func TestAFloodOfHandshakesIsRefusedEvenInTheNameOfANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := Gate{Endpoint: &Endpoint{}}
		host := netip.MustParseAddr("192.0.2.1")
		for range 2 * handshakeBurst {
			gate.handshakes.reserve(pending.Network(host))
		}
		_, err := gate.tlsConfig(&tls.ClientHelloInfo{Conn: connFrom{host: host}, SupportedProtos: []string{nodeProtocol}})
		require.ErrorIs(t, err, errTooManyHandshakes)
	})
}
