package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/listener/broker/schemacheck"
	"github.com/tidemark-io/tidemark/internal/listener/broker/smallbatch"
	"github.com/tidemark-io/tidemark/internal/listener/broker/zonetraffic"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// graceTime is how long clients may take to receive outstanding answers when the node closes.
const graceTime = time.Second

// bind takes an address. A start that fails before the socket is served releases it.
func (n *baseStage) bind(ctx context.Context, address string) (net.Listener, error) {
	l, err := listen(ctx, address)
	if err != nil {
		return nil, err
	}
	n.undo("the socket "+l.Addr().String(), func(context.Context) error {
		_ = l.Close() // its server has closed it, or no client knows of it
		return nil
	})
	return l, nil
}

// bindKafka takes the addresses of the Kafka listeners.
func (n *tableStage) bindKafka(ctx context.Context) error {
	for _, wanted := range n.config.Kafka {
		l, err := n.bind(ctx, wanted.Listen)
		if err != nil {
			return err
		}
		bound := KafkaListener{Addr: l.Addr(), Advertised: advertisedBy(wanted, l.Addr())}
		if p := auth.ProtocolOf(wanted.Listen); p != auth.Plaintext {
			bound.Protocol = string(p)
		}
		n.kafkaSockets = append(n.kafkaSockets, l)
		n.kafka = append(n.kafka, bound)
	}
	return nil
}

// openBroker serves the Kafka listeners.
func (n *listenerStage) openBroker(context.Context) error {
	c := n.config
	events := observe.Broker(n.history.Tap(n.env.Reg), n.log)
	events = observe.Zones(n.env.Reg, c.Rack, events)
	n.smallBatches = smallbatch.New(n.log)
	events = n.smallBatches.Events(events)
	var zoneTraffic func(backend.Topics, []backend.Node) []trafficapi.Flow
	if c.Rack != "" {
		meter := zonetraffic.New(c.Rack)
		events.Traffic = meter.Count
		zoneTraffic = func(topics backend.Topics, nodes []backend.Node) []trafficapi.Flow {
			return meter.Flows(zonetraffic.Cluster{Topics: topics, Nodes: nodes, Settings: n.catalog.NodeConfigs().All})
		}
	}
	server, err := broker.New(broker.Options{
		Backend:        n.newKafkaBackend(),
		Groups:         n.groups,
		GroupConfigs:   n.groups.Settings(),
		Cluster:        n.brokerCluster(),
		Transactions:   n.txns,
		CheckSchemas:   schemacheck.New(n.schemas),
		Policy:         clusterPolicy{n.security.Policy(), n.metaStage},
		OwnedJobs:      jobs.OwnedBy(n.meta, n.ingestions, n.views),
		IsSuperUser:    n.security.IsSuperUser,
		EnforcesACLs:   n.security.EnforcesACLs(),
		Shares:         n.openShares(),
		Jobs:           n.jobs.Handle,
		Mirrors:        n.mirrors.host.Handle,
		Moves:          n.moves.Handle,
		PlanTopic:      n.objectTopics.PlanTopic,
		Listeners:      n.otherListeners(),
		SlowProducers:  n.smallBatches.Topic,
		SlowConsumers:  n.smallBatches.Group,
		ZoneTraffic:    zoneTraffic,
		Forwarder:      n.openForwarder(),
		ConnectPeer:    n.connectPeer,
		Relay:          n.relay,
		Quotas:         n.security.Quotas(),
		Events:         n.kafka.warnOfLoopback(n.env.Traces.Broker(events), n.log),
		Details:        n.env.Traces != nil,
		ServerSettings: c.ServerSettings,
	})
	if err != nil {
		return err
	}
	n.broker = server
	n.memory.Pool().Count(func() int64 { return server.Queue().Bytes + n.partitions.UnsyncedBytes() })
	observe.Queue(n.env.Reg, server.Queue)
	observe.FetchSessions(n.env.Reg, server.FetchSessions)
	for i, l := range n.kafkaSockets {
		n.showListener("kafka", l.Addr(), cmp.Or(n.kafka[i].Advertised, "what they have connected to"))
		gate := n.gate(security.Kafka, c.Kafka[i].Listen, l.Addr())
		n.serve("the Kafka listener "+l.Addr().String(), func() error { return server.Serve(l, gate) }, server.Shutdown)
		n.log.Info("Kafka listener", "address", l.Addr(), "advertised", n.kafka[i].Advertised)
	}
	return nil
}

// serve runs a server until the node closes. A server that ends before that ends the node's work.
func (n *metaStage) serve(name string, run func() error, shutdown func(ctx context.Context) error) {
	n.serveWith(n.cluster.Grace, name, run, shutdown)
}

// serveWith is serve with a function that may shorten [graceTime].
func (n *baseStage) serveWith(shorten func(time.Duration) time.Duration, name string, run func() error, shutdown func(context.Context) error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := run(); err != nil {
			n.fail(fmt.Errorf("node: %s: %w", name, err))
		}
	}()
	n.undo(name, func(ctx context.Context) error {
		grace, cancel := context.WithTimeout(ctx, shorten(graceTime))
		defer cancel()
		err := shutdown(grace)
		<-ended
		if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			n.log.Info("connections whose clients did not take their answers in time were cut", "listener", name)
			return nil
		}
		return err
	})
}

func listen(ctx context.Context, address string) (net.Listener, error) {
	return network.Listen(ctx, "tcp", auth.Address(address))
}
