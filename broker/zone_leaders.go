package broker

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/partition"
)

// With [ZoneWrites], Metadata tells a client whose zone is known that the replica in that zone leads. That node is the client's
// proxy for the partition. The leader's epoch is the real one, and the real leader still serves every client that comes to it.
//
//	Produce                             is forwarded, see produce_forward.go
//	Fetch                               is served by the [Relay]
//	ListOffsets, OffsetForLeaderEpoch   are answered by asking the leader
//	anything else that needs a leader   makes all nodes tell that client the real leaders for a while

// zonedClient is the sender of a request as [ZoneWrites] sees it. Its zero value has no zone.
type zonedClient struct {
	server    *Server
	settings  *zoneSettings
	principal string // empty without a login
	id, zone  string
	near      []int32 // the live nodes of the zone; nil unless writes in the zone are on
}

// zoned also gives the connection its zone, if only its address has one. Nodes and admin tools always see the real leaders.
func (c *call) zoned() zonedClient {
	settings := c.server.zoneSettings()
	if settings == noZoneSettings {
		return zonedClient{}
	}
	zone := rackInClientID(c.clientID)
	isOurs := strings.HasPrefix(c.clientID, auth.NodeClientID) || c.clientID == "tidemark-cli"
	if zone == "" && !strings.HasPrefix(c.clientID, "adminclient-") {
		zone = settings.zoneOf(c.conn.info.Remote)
		c.conn.rack = cmp.Or(c.conn.rack, zone)
	}
	if zone == "" || isOurs {
		return zonedClient{}
	}
	z := zonedClient{server: c.server, settings: settings, id: c.clientID, zone: zone}
	if c.session != nil {
		z.principal = c.session.Principal
	}
	if len(settings.topics) == 0 {
		return z
	}
	for _, n := range c.server.backend.Nodes(c.conn.info.Via) {
		if n.Rack == zone {
			z.near = append(z.near, n.ID)
		}
	}
	return z
}

// hasProxies reports whether the client may be told of other leaders of a topic than the real ones.
func (z zonedClient) hasProxies(t *Topic) bool {
	return len(z.near) > 0 && (z.settings.topics["*"] || z.settings.topics[t.Name]) && z.server.options.Relay.Serves(t)
}

// leaderOf returns the node that leads a partition for the client, if the topic has proxies.
func (z zonedClient) leaderOf(p Partition) int32 {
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
func (z zonedClient) isProxiedHere(t *Topic, index int32) bool {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) || !z.hasProxies(t) {
		return false
	}
	p, self := t.Partitions[index], z.server.backend.NodeID()
	return p.Leader != self && z.leaderOf(p) == self
}

// nameProxies replaces the leaders of the topics that a client has asked for. Tools that list all topics see the real ones.
func (c *call) nameProxies(resp *kmsg.MetadataResponse) {
	z := c.zoned()
	if len(z.near) == 0 || c.server.direct.has(z.key(), time.Now()) {
		return
	}
	topics := c.server.backend.Topics()
	for _, described := range resp.Topics {
		if t, exists := topics.ByID(described.TopicID); !exists || !z.hasProxies(t) {
			continue
		}
		for i := range described.Partitions {
			p := &described.Partitions[i]
			p.Leader = z.leaderOf(Partition{Leader: p.Leader, InSync: p.ISR})
		}
	}
}

// serveAsProxy gives the relay's logs to the partitions for which this node is the client's proxy. The client has nowhere else to go,
// so if the relay cannot serve one, as when its offset is out of range, the client is to learn the real leaders.
func (f *fetchAnswer) serveAsProxy(s *Server, items []fetchItem) {
	if len(f.zoned.near) == 0 {
		return
	}
	topics := s.backend.Topics()
	var proxied []*fetchItem
	for i := range items {
		it := &items[i]
		if t, _ := topics.ByName(it.topic); errors.Is(it.err, ErrNotLeader) && f.zoned.isProxiedHere(t, it.index) {
			proxied = append(proxied, it)
		}
	}
	openRelayed(s, topics, proxied)
	if slices.ContainsFunc(proxied, func(it *fetchItem) bool { return !it.relayed }) {
		f.zoned.goDirect()
	}
}

// findOffsetAtLeader is [call.findOffset] on a proxy.
func (c *call) findOffsetAtLeader(ctx context.Context, t *Topic, asked kmsg.ListOffsetsRequestTopicPartition, iso partition.Isolation,
) (partition.ListedOffset, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.IsolationLevel = c.version, int8(iso)
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: t.Name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	req.Topics[0].Partitions[0].MaxNumOffsets = 1
	resp, err := req.RequestWith(ctx, c.server.options.Forwarder.Peer(t.Partitions[asked.Partition].Leader))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return partition.ListedOffset{}, ErrNotLeader
	}
	found := resp.Topics[0].Partitions[0]
	if len(found.OldStyleOffsets) > 0 {
		found.Offset = found.OldStyleOffsets[0]
	}
	return partition.ListedOffset{Offset: found.Offset, Timestamp: found.Timestamp, LeaderEpoch: found.LeaderEpoch}, leaderError(found.ErrorCode)
}

// endOfEpochAtLeader is [call.endOfEpoch] on a proxy.
func (c *call) endOfEpochAtLeader(ctx context.Context, t *Topic, asked kmsg.OffsetForLeaderEpochRequestTopicPartition,
) (epoch int32, end int64, err error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.Version = c.version
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: t.Name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{asked}}}
	resp, err := req.RequestWith(ctx, c.server.options.Forwarder.Peer(t.Partitions[asked.Partition].Leader))
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return -1, -1, ErrNotLeader
	}
	found := resp.Topics[0].Partitions[0]
	return found.LeaderEpoch, found.EndOffset, leaderError(found.ErrorCode)
}

func leaderError(code int16) error {
	if code == codeNone {
		return nil
	}
	return &codedError{code, kerr.ErrorForCode(code).Error()}
}

const (
	// directTag is the tagged field of DescribeCluster in which a node tells another the key of a client that needs the real leaders.
	directTag = 0x544d61
	// directTime is how long such a client gets them. It is announced again after announceInterval at the earliest.
	directTime       = 10 * time.Minute
	announceInterval = 5 * time.Second
	announceTimeout  = time.Second
	maxDirectClients = 10_000
)

// directKey names a client that needs the real leaders.
type directKey [sha256.Size]byte

// key has the principal, since a client can choose any id. It leaves the address out, since the nodes may see different ones.
func (z zonedClient) key() directKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q", z.principal, z.zone, z.id))
}

// needLeadersOf is [zonedClient.goDirect] for a request that only a topic's leaders answer. The caller has authorized it.
func (z zonedClient) needLeadersOf(t *Topic) {
	if z.hasProxies(t) {
		z.goDirect()
	}
}

// goDirect has all nodes tell the client the real leaders. A node that misses it names a proxy again, which repeats this.
// It sends a request to every node, so call it only for a request that is authorized.
func (z zonedClient) goDirect() {
	if len(z.near) == 0 {
		return
	}
	key := z.key()
	if !z.server.direct.add(key, time.Now()) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), announceTimeout)
	defer cancel()
	var announcing sync.WaitGroup
	for _, node := range z.server.options.Forwarder.Others() {
		announcing.Go(func() {
			req := kmsg.NewPtrDescribeClusterRequest()
			req.UnknownTags.Set(directTag, key[:])
			_, _ = req.RequestWith(ctx, z.server.options.Forwarder.Peer(node))
		})
	}
	announcing.Wait()
}

// directClients are those that are told the real leaders. The zero value is ready, and safe for concurrent use.
type directClients struct {
	mu    sync.Mutex
	since map[directKey]time.Time
}

func (d *directClients) has(key directKey, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.since[key]) < directTime
}

// add reports whether the client is to be announced.
func (d *directClients) add(key directKey, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.since[key]) < announceInterval {
		return false
	}
	if d.since == nil || len(d.since) >= maxDirectClients { // those that still need it are added again
		d.since = map[directKey]time.Time{}
	}
	d.since[key] = now
	return true
}
