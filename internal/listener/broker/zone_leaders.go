package broker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// With [backend.ZoneWrites], Metadata tells a client whose zone is known that the replica in that zone leads. That node is the client's
// proxy for the partition. The leader's epoch is the real one, and the real leader still serves every client that comes to it.
//
// The answer depends only on who the client is, on the settings and on the cluster's metadata, and never on what the client has
// asked. So the proxy takes every request that needs a leader. It checks the client's rights and quotas, since the leader sees a node.
//
//	Produce                        is forwarded: produce_forward.go, produce_paths.go
//	Fetch                          is served by the [Relay]: fetch_relay.go
//	ShareFetch, ShareAcknowledge   are forwarded: share_forward.go
//	all others                     are forwarded: zone_forward.go
//
// DescribeTopicPartitions shows the real leaders. Only admin clients send it, and they find leaders for their requests by Metadata.

// zonedClient is the sender of a request as [backend.ZoneWrites] sees it. Its zero value has no zone.
type zonedClient struct {
	server   *Server
	settings *zoneSettings
	zone     string
	near     []int32 // the live nodes of the zone; nil unless writes in the zone are on
}

// zoned also gives the connection its zone, unless a fetch has named one. Nodes and tools have no proxies.
func (c *call) zoned() zonedClient {
	settings := c.server.zoneSettings()
	if settings == noZoneSettings || strings.HasPrefix(c.clientID, auth.NodeClientID) {
		return zonedClient{}
	}
	named, mapped := backend.RackInClientID(c.clientID), settings.zoneOf(c.conn.info.Remote)
	if named == "" && mapped == "" {
		return zonedClient{}
	}
	nodes := c.server.backend.Nodes(c.conn.info.Via)
	z := zonedClient{server: c.server, settings: settings, zone: cmp.Or(knownRack(named, nodes), mapped, named)}
	if c.conn.rack == "" || c.conn.rack == named {
		c.conn.rack = z.zone
	}
	if len(settings.topics) == 0 || backend.IsTool(settings.tools, c.clientID) {
		return z
	}
	for _, n := range nodes {
		if n.Rack == z.zone {
			z.near = append(z.near, n.ID)
		}
	}
	return z
}

// hasProxies reports whether the client may be told of other leaders of a topic than the real ones.
func (z zonedClient) hasProxies(t *backend.Topic) bool {
	return len(z.near) > 0 && (z.settings.topics["*"] || z.settings.topics[t.Name]) && z.server.options.Relay.Serves(t)
}

// leaderOf returns the node that leads a partition for the client, if the topic has proxies.
func (z zonedClient) leaderOf(p backend.Partition) int32 {
	if p.Leader < 0 || slices.Contains(z.near, p.Leader) {
		return p.Leader
	}
	for _, node := range p.InSync {
		if slices.Contains(z.near, node) {
			return node
		}
	}
	return p.Leader
}

// isProxiedHere reports whether this node is the client's proxy for a partition.
func (z zonedClient) isProxiedHere(t *backend.Topic, index int32) bool {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) || !z.hasProxies(t) {
		return false
	}
	p, self := t.Partitions[index], z.server.backend.NodeID()
	return p.Leader != self && z.leaderOf(p) == self
}

// catchUpForProxies precedes an answer to Metadata. A leader's epoch lets a client ignore an outdated leader, but nothing marks an
// outdated proxy. A producer that returned to one would overtake its own batches, which wait on the new path (produce_paths.go).
func (c *call) catchUpForProxies() {
	if c.zoned().zone != "" {
		c.server.options.Forwarder.CatchUp(c.conn.reading)
	}
}

// nameProxies replaces the leaders in a response.
func (c *call) nameProxies(resp *kmsg.MetadataResponse) {
	z := c.zoned()
	if len(z.near) == 0 {
		return
	}
	topics := c.server.backend.Topics()
	for _, described := range resp.Topics {
		if t, exists := topics.ByID(described.TopicID); !exists || !z.hasProxies(t) {
			continue
		}
		for i := range described.Partitions {
			p := &described.Partitions[i]
			p.Leader = z.leaderOf(backend.Partition{Leader: p.Leader, InSync: p.ISR})
		}
	}
}
