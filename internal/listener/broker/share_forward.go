package broker

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Only a leader hands out the records of a share group. So for a member's session, a proxy (zone_leaders.go) opens one of its own at
// each leader. That has its own connection, and is closed with the member's, which releases the member's records there.
//
// A fetch asks one leader at a time, and ends with the first that has records. So no leader acquires records that the member does
// not get, and the member's limits hold.

// PeerConn is a connection to another node. It takes one request at a time, and a response is valid until the next. Close may be
// called at any time, and more than once.
type PeerConn interface {
	kmsg.Requestor
	Close()
}

const (

	// proxySeparator is in the member id of a proxy's session, which needs ClusterAction. Otherwise a client could add a partition to
	// that session, and the proxy would fetch it with a node's rights.
	proxySeparator = "\x00"

	forwardedShareVersion = 2
	forwardedShareTimeout = 15 * time.Second
	closeLinkTimeout      = time.Second
	// A waiting fetch divides shareRound among its leaders, but waits leastShareWait at each.
	shareRound     = 100 * time.Millisecond
	leastShareWait = 10 * time.Millisecond
)

// shareLink is a proxy's session at one leader, for one session of a member.
type shareLink struct {
	id      uint64 // random
	leader  int32
	connect func(ctx context.Context, node int32) (PeerConn, error)

	mu         sync.Mutex // held during a request
	conn       PeerConn   // nil while there is no session
	isClosed   bool
	epoch      int32
	partitions map[assignor.Partition]bool
}

type shareLinkKey struct {
	member *sharefetch.Session
	leader int32
}

// lockLink returns the link to a leader, which lives as long as the member's session. The caller unlocks it.
func (s *shareCall) lockLink(leader int32) *shareLink {
	links, key := &s.server.shareLinks, shareLinkKey{s.member, leader}
	found, existed := links.LoadOrStore(key, &shareLink{id: rand.Uint64(), leader: leader, connect: s.server.options.ConnectPeer})
	link, _ := found.(*shareLink)
	if !existed {
		closing := &kmsg.ShareAcknowledgeRequest{
			Version: forwardedShareVersion, GroupID: new(s.group), MemberID: s.forwardedMember(link), ShareSessionEpoch: sharefetch.CloseEpoch,
		}
		context.AfterFunc(s.member.Context(), func() {
			links.Delete(key)
			link.close(closing)
		})
	}
	link.mu.Lock()
	return link
}

// close ends the session at the leader, which would otherwise keep the locks if the connection was idle.
func (l *shareLink) close(closing *kmsg.ShareAcknowledgeRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeLinkTimeout)
		defer cancel()
		_, _ = l.Request(ctx, closing) // after a failure the locks run out
		l.finishLocked(false)
	}
	l.isClosed = true
}

// Request sends a request of the session, under the link's lock. The leader keeps the session of a connection that was closed while
// idle, so a failed request is repeated on a new one. If the first has arrived after all, the leader refuses the epoch of the second.
func (l *shareLink) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if l.conn != nil {
		resp, err := l.conn.Request(ctx, req)
		if err == nil || ctx.Err() != nil {
			return resp, err
		}
		l.conn.Close()
	}
	if l.isClosed || l.connect == nil {
		return nil, backend.ErrNotLeader
	}
	conn, err := l.connect(ctx, l.leader)
	if err != nil {
		return nil, err
	}
	l.conn = conn
	return conn.Request(ctx, req)
}

// forwardedMember differs from the member's id, since the member and its other proxies may have sessions at the same leader.
// It also differs between links, since the close of one may arrive after the member's next session has begun.
func (s *shareCall) forwardedMember(link *shareLink) *string {
	return new(fmt.Sprint(s.memberID, proxySeparator, link.id))
}

// finishLocked notes the outcome of a request. After a failure the next fetch opens another session.
func (l *shareLink) finishLocked(succeeded bool) {
	if succeeded {
		l.epoch = l.epoch%math.MaxInt32 + 1
		return
	}
	if l.conn != nil {
		l.conn.Close()
	}
	l.conn, l.epoch, l.partitions = nil, sharefetch.OpenEpoch, nil
}

func shareError(code int16, text *string) error {
	if code == codeNone || text == nil {
		return leaderError(code)
	}
	return &codedError{code, *text}
}

// forwardedAcks are the acknowledgements of a request for one leader.
type forwardedAcks struct {
	items  []*shareItem
	topics []kmsg.ShareAcknowledgeRequestTopic // one for each item
}

// queueAcks keeps valid acknowledgements for [shareCall.forwardAcks].
func (s *shareCall) queueAcks(leader int32, it *shareItem, acks []sharepartition.Ack) {
	p := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: it.id.Index}
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{FirstOffset: a.First, LastOffset: a.Last, AcknowledgeTypes: a.Types})
	}
	if s.queuedAcks == nil {
		s.queuedAcks = map[int32]forwardedAcks{}
	}
	queued := s.queuedAcks[leader]
	queued.items = append(queued.items, it)
	queued.topics = append(queued.topics,
		kmsg.ShareAcknowledgeRequestTopic{TopicID: it.id.Topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}})
	s.queuedAcks[leader] = queued
}

// forwardAcks returns when the leaders have answered the queued acknowledgements.
func (s *shareCall) forwardAcks(mayRenew bool) {
	var sending sync.WaitGroup
	var mu sync.Mutex // a partition that is named twice may have had two leaders
	for leader, queued := range s.queuedAcks {
		sending.Go(func() {
			outcomes := s.acknowledgeAtLeader(leader, queued.topics, mayRenew)
			mu.Lock()
			defer mu.Unlock()
			for _, it := range queued.items {
				err, isAnswered := outcomes[it.id]
				if !isAnswered {
					err = backend.ErrNotLeader
				}
				it.ackErr = cmp.Or(it.ackErr, err)
			}
		})
	}
	sending.Wait()
}

func (s *shareCall) acknowledgeAtLeader(leader int32, topics []kmsg.ShareAcknowledgeRequestTopic, mayRenew bool) map[assignor.Partition]error {
	link := s.lockLink(leader)
	defer link.mu.Unlock()
	if link.conn == nil {
		return nil // the records came from a former leader, or in a session that has ended
	}
	ctx, cancel := context.WithTimeout(s.conn.ctx, forwardedShareTimeout)
	defer cancel()
	req := &kmsg.ShareAcknowledgeRequest{
		Version: forwardedShareVersion, GroupID: &s.group, MemberID: s.forwardedMember(link), ShareSessionEpoch: link.epoch, IsRenewAck: mayRenew, Topics: topics,
	}
	resp, err := req.RequestWith(ctx, link)
	link.finishLocked(err == nil && resp.ErrorCode == codeNone)
	if link.conn == nil {
		return nil
	}
	outcomes := map[assignor.Partition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			outcomes[assignor.Partition{Topic: t.TopicID, Index: p.Partition}] = shareError(p.ErrorCode, p.ErrorMessage)
		}
	}
	return outcomes
}

// proxiedPartitions returns the partitions that the member may read and for which this node is its proxy, by their leaders.
func (f *shareFetchAnswer) proxiedPartitions(topics backend.Topics) map[int32][]assignor.Partition {
	if len(f.proxied.near) == 0 {
		return nil
	}
	proxied := map[int32][]assignor.Partition{}
	for _, id := range f.partitions {
		if t, exists := topics.ByID(id.Topic); exists && f.proxied.isProxiedHere(t, id.Index) && f.allowed(auth.Read, auth.Topic(t.Name)) {
			leader := t.Partitions[id.Index].Leader
			proxied[leader] = append(proxied[leader], id)
		}
	}
	return proxied
}

// leaderWait returns how long each of so many leaders may hold a request. None does before all have been asked once.
func (f *shareFetchAnswer) leaderWait(leaders int) time.Duration {
	if f.attempts == 0 {
		return 0
	}
	return min(max(shareRound/time.Duration(leaders), leastShareWait), time.Until(f.deadline))
}

// fetchAtLeader acquires records of the partitions that one node leads, and reports whether there is something to answer.
func (f *shareFetchAnswer) fetchAtLeader(leader int32, partitions []assignor.Partition, wait time.Duration) (ready bool) {
	link := f.lockLink(leader)
	defer link.mu.Unlock()
	resp, err := f.exchangeLocked(link, partitions, wait)
	if err != nil {
		for _, id := range partitions {
			f.item(id).fetchErr = fmt.Errorf("%w: the session at node %d has failed", backend.ErrNotLeader, leader)
		}
		return true
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			id := assignor.Partition{Topic: t.TopicID, Index: p.Partition}
			isAsked := link.partitions[id] // a leader of release 0.9.0 does not guard proxySeparator
			if !isAsked || (p.ErrorCode == codeNone && len(p.AcquiredRecords) == 0) {
				continue
			}
			ready = true
			f.hasForwardedRecords = f.hasForwardedRecords || len(p.AcquiredRecords) > 0
			it, begin := f.item(id), len(f.fetch.Buffer)
			f.fetch.Buffer = append(f.fetch.Buffer, p.Records...)
			it.acquired, it.fetchErr = sharefetch.Acquired{Batches: f.fetch.Buffer[begin:]}, shareError(p.ErrorCode, p.ErrorMessage)
			for _, r := range p.AcquiredRecords {
				it.acquired.Ranges = append(it.acquired.Ranges, sharestate.Range{First: r.FirstOffset, Last: r.LastOffset, Deliveries: r.DeliveryCount})
			}
		}
	}
	return ready
}

// exchangeLocked makes the link's session have exactly these partitions, and fetches them.
func (f *shareFetchAnswer) exchangeLocked(link *shareLink, partitions []assignor.Partition, wait time.Duration) (*kmsg.ShareFetchResponse, error) {
	ctx, cancel := context.WithTimeout(f.conn.ctx, forwardedShareTimeout)
	defer cancel()
	req := &kmsg.ShareFetchRequest{
		Version: forwardedShareVersion, GroupID: &f.group, MemberID: f.forwardedMember(link), ShareSessionEpoch: link.epoch,
		MaxWaitMillis: int32(wait.Milliseconds()), MaxBytes: int32(f.fetch.MaxBytes), MaxRecords: int32(f.fetch.MaxRecords),
	}
	if f.fetch.Exact {
		req.ShareAcquireMode = 1
	}
	req.UnknownTags.Set(kafkaext.MemberTag, []byte(f.proxied.zone+"\x00"+f.clientID))
	link.updateLocked(req, partitions)
	resp, err := req.RequestWith(ctx, link)
	if err == nil {
		err = leaderError(resp.ErrorCode)
	}
	link.finishLocked(err == nil)
	return resp, err
}

// updateLocked puts the changes of the session's partitions into a request.
func (l *shareLink) updateLocked(req *kmsg.ShareFetchRequest, partitions []assignor.Partition) {
	wanted := make(map[assignor.Partition]bool, len(partitions))
	for _, id := range partitions {
		wanted[id] = true
		if !l.partitions[id] {
			req.Topics = append(req.Topics,
				kmsg.ShareFetchRequestTopic{TopicID: id.Topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: id.Index}}})
		}
	}
	for id := range l.partitions {
		if !wanted[id] {
			req.ForgottenTopicsData = append(req.ForgottenTopicsData, kmsg.ShareFetchRequestForgottenTopicsData{TopicID: id.Topic, Partitions: []int32{id.Index}})
		}
	}
	l.partitions = wanted
}

// shareTraffic is the leader's side: it returns the member whose records these are, also if a proxy fetches them.
func (c *call) shareTraffic(req *kmsg.ShareFetchRequest) backend.Traffic {
	traffic := c.trafficOf(backend.TrafficShare)
	if member := backend.Tagged(&req.UnknownTags, kafkaext.MemberTag); member != nil && c.allowed(auth.ClusterAction, auth.Cluster()) {
		traffic.Rack, traffic.ClientID, _ = strings.Cut(string(member), "\x00")
		c.conn.rack = traffic.Rack
	}
	return traffic
}
