package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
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

// openAdmin starts the HTTP listener, which answers while everything else is still being opened.
func (n *Node) openAdmin(ctx context.Context) error {
	apis := n.newAPIs()
	if n.config.HTTP == "" {
		return nil
	}
	l, err := listen(ctx, n.config.HTTP)
	if err != nil {
		return err
	}
	n.httpAddr = l.Addr()
	n.dataAPI = n.newDataAPI()
	gate := n.gate(security.HTTP, n.config.HTTP, l.Addr())
	n.httpGate = gate
	n.admin = admin.New(admin.Options{
		Authenticator: gate,
		Status:        n.status,
		Metrics:       promhttp.HandlerFor(n.env.Reg, promhttp.HandlerOpts{CoalesceGather: true}), LogLevel: n.config.LevelVar, Log: n.log,
		GroupMetrics: n.groupMetricsSwitch(), Console: n.newConsole(), MaxPendingConnections: n.config.MaxPendingConnections,
		APIs: &admin.APIs{Services: apis, Local: n.admitsLocalCallers(), Hosts: n.config.Console.Hosts, Data: n.dataAPI},
	})
	n.serve("the HTTP listener", func() error { return n.admin.Serve(gate.ListenHTTP(l)) }, n.admin.Shutdown)
	n.show(func(s *shown) {
		s.listeners = append(s.listeners, admin.Listener{Name: "http", Address: l.Addr().String()})
	})
	n.log.Info("HTTP listener", "address", n.httpAddr)
	return nil
}

// openBroker starts the Kafka listeners. None takes a client before all are open.
func (n *Node) openBroker(ctx context.Context) error {
	c := n.config
	open, err := listenAll(ctx, c)
	if err != nil {
		return err
	}
	for i, l := range open {
		n.kafka = append(n.kafka, KafkaListener{Addr: l.Addr(), Advertised: advertisedBy(c.Kafka[i], l.Addr())})
		if p := auth.ProtocolOf(c.Kafka[i].Listen); p != auth.Plaintext {
			n.kafka[i].Protocol = string(p)
		}
	}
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
	n.jobs = jobs.NewLister(c.NodeID, n.meta, n.peers.At)
	server, err := broker.New(broker.Options{
		Backend:        kafkaBackend{n, n.topics},
		Groups:         n.groups,
		GroupConfigs:   n.groups.Settings(),
		Cluster:        n.brokerCluster(),
		Transactions:   n.txns,
		CheckSchemas:   schemacheck.New(n.schemas),
		Policy:         clusterPolicy{n.security.Policy(), n},
		IsSuperUser:    n.security.IsSuperUser,
		EnforcesACLs:   n.security.EnforcesACLs(),
		Shares:         n.openShares(),
		Jobs:           n.jobs.Handle,
		Mirrors:        n.newMirrors(),
		Moves:          n.moves.Handle,
		PlanTopic:      n.objectTopics.PlanTopic,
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
		closeAll(open)
		return err
	}
	n.broker = server
	n.memory.Pool().Count(func() int64 { return server.Queue().Bytes + n.partitions.UnsyncedBytes() })
	observe.Queue(n.env.Reg, server.Queue)
	observe.FetchSessions(n.env.Reg, server.FetchSessions)
	for i, l := range open {
		n.show(func(s *shown) {
			s.listeners = append(s.listeners, admin.Listener{
				Name: "kafka", Address: l.Addr().String(), Advertised: cmp.Or(n.kafka[i].Advertised, "what they have connected to"),
			})
		})
		gate := n.gate(security.Kafka, c.Kafka[i].Listen, l.Addr())
		n.serve("the Kafka listener "+l.Addr().String(), func() error { return server.Serve(l, gate) }, server.Shutdown)
		n.log.Info("Kafka listener", "address", l.Addr(), "advertised", n.kafka[i].Advertised)
	}
	return nil
}

// listenAll opens every Kafka listener, or none.
func listenAll(ctx context.Context, c Config) (open []net.Listener, err error) {
	for _, wanted := range c.Kafka {
		l, err := listen(ctx, wanted.Listen)
		if err != nil {
			closeAll(open)
			return nil, err
		}
		open = append(open, l)
	}
	return open, nil
}

// closeAll closes listeners that never accepted a client.
func closeAll(open []net.Listener) {
	for _, l := range open {
		_ = l.Close() // no client knows of it
	}
}

// serve runs a server until the node closes. A server that ends before that ends the node's work.
func (n *Node) serve(name string, run func() error, shutdown func(ctx context.Context) error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := run(); err != nil {
			n.fail(fmt.Errorf("node: %s: %w", name, err))
		}
	}()
	n.undo(name, func(ctx context.Context) error {
		grace, cancel := context.WithTimeout(ctx, n.cluster.Grace(graceTime))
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
