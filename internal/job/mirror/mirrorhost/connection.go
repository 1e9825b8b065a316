package mirrorhost

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/kgohook"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const (
	clientTimeout  = 5 * time.Second
	metadataMinAge = 50 * time.Millisecond
)

// connection is the clients of both sides of one version of a mirror. It is safe for concurrent use.
type connection struct {
	mirror   *mirrorstate.Mirror // not to be changed
	patterns patterns
	secrets  *mirrorapi.Secrets
	source   *kgo.Client
	local    *kgo.Client // of this cluster
	// sourceConnections is a hook of source.
	sourceConnections *mirrorfetch.Connections
}

// connect makes no request yet. The caller closes the connection.
func (h *Host) connect(m *mirrorstate.Mirror) (*connection, error) {
	patterns, err := compile(m.Spec)
	if err != nil {
		return nil, err
	}
	secrets, err := m.Secrets(h.options.Keys.All())
	if err != nil {
		return nil, err
	}
	connections := &mirrorfetch.Connections{}
	source, err := newSourceClient(m.Spec, secrets, connections)
	if err != nil {
		return nil, err
	}
	local, err := kgo.NewClient(
		kgo.SeedBrokers("127.0.0.1:1"), // never dialled: it is no node's address, so it stands for this node
		kgo.ClientID(auth.NodeClientID+"mirror"), kgo.DisableClientMetrics(), kgo.RetryTimeout(clientTimeout), kgo.MetadataMinAge(metadataMinAge),
		kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) { return h.options.Dial(ctx, address) }),
	)
	if err != nil {
		source.Close()
		return nil, err
	}
	return &connection{mirror: m, patterns: patterns, secrets: secrets, source: source, local: local, sourceConnections: connections}, nil
}

func (c *connection) close() {
	c.source.Close()
	c.local.Close()
}

func newSourceClient(spec mirrorapi.Spec, secrets *mirrorapi.Secrets, hooks ...kgo.Hook) (*kgo.Client, error) {
	opts, err := secrets.Kafka()
	if err != nil {
		return nil, err
	}
	if secrets.TLS { // which the client must dial itself
		opts = append(opts, kgohook.DetectSilence())
	} else {
		opts = append(opts, kgo.Dialer(dialSource))
	}
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(spec.Servers...), kgo.ClientID("tidemark-mirror"), kgo.DisableClientMetrics(),
		kgo.DialTimeout(clientTimeout), kgo.RetryTimeout(clientTimeout/2), kgo.MetadataMinAge(metadataMinAge),
		kgo.BrokerMaxReadBytes(256<<20), kgo.WithHooks(hooks...),
	)...)
}

func dialSource(ctx context.Context, kind, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	return network.Dial(ctx, kind, address)
}
