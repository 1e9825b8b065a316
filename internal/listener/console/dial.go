package console

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Listener accepts the console's connections in memory. They need no login and are exempt from ACLs.
type Listener struct {
	*bufconn.Listener
	addr net.Addr
}

// NewListener returns a listener that claims the address of a real one, so that clients get that listener's metadata.
func NewListener(addr net.Addr) *Listener { return &Listener{bufconn.Listen(64 << 10), addr} }

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.addr }

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return localConn{c, l.addr}, nil
}

type localConn struct {
	net.Conn
	addr net.Addr
}

func (c localConn) LocalAddr() net.Addr { return c.addr }
func (localConn) RemoteAddr() net.Addr {
	return auth.LocalAddr{Session: &auth.Session{Principal: auth.Anonymous, Node: true}}
}

// localAddress is never dialled: any address but another node's leads to this node.
const localAddress = "127.0.0.1:1"

// Dial connects to the node that has the Kafka address, or else to this one, with the rights of a node.
func (b *Backend) Dial(ctx context.Context, address string) (net.Conn, error) {
	for peer := range b.View().Brokers() {
		if peer.ID != b.Node && slices.Contains(peer.Kafka, address) {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			return b.DialPeer(ctx, peer.ID, address)
		}
	}
	return b.Kafka.DialContext(ctx)
}

// kafkaClient returns a client for one request, so that no metadata is stale and nothing runs between requests.
func (b *Backend) kafkaClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(localAddress), kgo.ClientID(auth.NodeClientID + "console"), kgo.DisableClientMetrics(), kgo.RetryTimeout(2 * time.Second),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return b.Dial(ctx, address) }),
	}, options...)...)
}
