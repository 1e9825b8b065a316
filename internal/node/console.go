package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/console"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func checkConsole(c Config) error {
	for _, host := range c.Console.Hosts {
		if c.Console.Disabled || c.HTTP == "" {
			return errors.New("console-hosts is set, but the console or the HTTP listener is off")
		}
		if host == "" || strings.ContainsAny(host, "/* ") {
			return fmt.Errorf("console-hosts takes names such as tidemark.example.com, not %q", host)
		}
	}
	return nil
}

// admitsLocalCallers reports whether callers on this machine need no login: they could do anything over the other listeners too.
func (n *adminStage) admitsLocalCallers() bool {
	c := n.config
	return isLocal(n.httpAddr) && !n.transport.EnforcesACLs() && !slices.ContainsFunc(c.Protocols(), c.Security.Authenticates)
}

// hasConsole reports whether anybody may use the console.
func (n *adminStage) hasConsole() bool {
	c := n.config
	if c.HTTP == "" || c.Console.Disabled {
		return false
	}
	return c.Security.Authenticates(auth.ProtocolOf(c.HTTP)) || len(c.Console.Hosts) > 0 || n.admitsLocalCallers()
}

func (n *adminStage) logConsoleAccess() {
	c := n.config
	if len(c.Console.Hosts) > 0 && !c.Security.Authenticates(auth.ProtocolOf(c.HTTP)) {
		n.log.Warn("the console needs no login from anyone who can reach the HTTP listener", "hosts", c.Console.Hosts)
	}
	if !c.Console.Disabled && !n.hasConsole() {
		n.log.Info("the console is closed: give http-listen a login, or set console-hosts")
	}
}

// startConsole serves the console, which uses the Kafka server and the table service.
func (n *listenerStage) startConsole(context.Context) error {
	if !n.hasConsole() {
		return nil
	}
	b := &console.Backend{
		Node: n.config.NodeID, View: n.meta.View, DialPeer: n.peers.Dial, FlightProtocol: auth.ProtocolOf(n.config.Tables.Flight.Listen),
		Kafka: console.NewListener(n.kafka[0].Addr), Tables: n.tableService, SQL: n.sql, Ingestions: n.ingestions, TieredBytes: n.tieredBytes,
		Catalog: n.tables, Rebuilds: n.rebuilds, Captures: n.captures, Views: n.views, Jobs: n.jobs, Tokens: n.tokens,
	}
	b.SmallBatches = n.smallBatches.Clients
	b.Schemas = n.schemas.Restricted(registryapi.Sees)
	if !n.clustered {
		b.Lags = func() map[string]int64 {
			lags := map[string]int64{}
			for _, g := range n.groups.States() {
				lags[g.Name], _ = g.Lag()
			}
			return lags
		}
	}
	n.serve("the console's Kafka listener", func() error { return n.broker.Serve(b.Kafka, nil) }, n.broker.Shutdown)
	c := console.New(b, n.status, n.history, n.log)
	stop := c.Sample()
	n.undo("the console's charts", func(context.Context) error { stop(); return nil })
	n.mount("the console", admin.ConsoleRoutes, c)
	return nil
}

func (n *partitionStage) tieredBytes(topic [16]byte, index int32) int64 {
	l, err := n.partitions.Find(topic, index)
	if err != nil {
		return 0
	}
	if !l.OnDisk() {
		return l.Size()
	}
	return n.tier.Size(l)
}
