package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharefetch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Shares is what the broker needs for share groups, beyond [backend.Groups].
type Shares struct {
	Sessions *sharefetch.Manager
	// Lags returns the number of unfinished records in each partition of a group, or -1 where that is not known.
	Lags func(ctx context.Context, offsets []sharegroup.Offset) map[coordinator.TopicPartition]int64
}

// shareTopicsShape is the partitions of ShareFetch and ShareAcknowledge, with their acknowledgements.
func shareTopicsShape() field {
	return list(150, fixed(16), list(800, fixed(4), list(150, fixed(8+8), listOf(1, fixed(1)))))
}

// shareCall is a ShareFetch or ShareAcknowledge request, from its handler until its answer is written.
type shareCall struct {
	*call
	group, memberID string

	member *sharefetch.Session
	items  []*shareItem // in the order of the response
	byID   map[assignor.Partition]*shareItem

	queuedAcks map[int32]forwardedAcks // by leader, on a proxy
}

// shareItem is the outcome for one partition.
type shareItem struct {
	id       assignor.Partition
	commits  []*sharefetch.Commit
	ackErr   error
	fetchErr error
	acquired sharefetch.Acquired
}

// maxShareID bounds what a session keeps of its request, in bytes.
const maxShareID = 1<<15 - 1

func (c *call) beginShare(group, member string, epoch int32) (s *shareCall, err error) {
	c.proxied = c.zoned()
	s = &shareCall{call: c, group: group, memberID: member, byID: map[assignor.Partition]*shareItem{}}
	connection := sharefetch.Connection{Context: c.conn.ctx, WasIdle: c.conn.wasIdle}
	switch shares := c.server.options.Shares; {
	case shares == nil:
		err = &codedError{codeUnsupportedVersion, "This server has no share groups."}
	case group == "" || member == "" || max(len(group), len(member)) > maxShareID:
		err = &codedError{codeInvalidRequest, "The group id and the member id must have 1 to 32767 bytes."}
	case strings.Contains(member, proxySeparator) && !c.allowed(auth.ClusterAction, auth.Cluster()):
		err = &codedError{codeInvalidRequest, "A member id cannot contain a zero byte."}
	case epoch == sharefetch.OpenEpoch:
		s.member, err = shares.Sessions.Open(connection, group, member)
	default:
		s.member, err = shares.Sessions.Resume(connection, group, member, epoch)
	}
	return s, err
}

// item returns the outcome for a partition, which is thereby part of the response.
func (s *shareCall) item(id assignor.Partition) *shareItem {
	if s.byID[id] == nil {
		s.byID[id] = &shareItem{id: id}
		s.items = append(s.items, s.byID[id])
	}
	return s.byID[id]
}

// logOf authorizes the client and returns a log that this node leads. If this node is the client's proxy, it returns the leader instead.
func (s *shareCall) logOf(topics backend.Topics, id assignor.Partition) (log *partition.Log, leader int32, err error) {
	t, err := s.findTopic(topics, topicRef{id: id.Topic, byID: true})
	if err != nil {
		return nil, -1, err
	}
	if s.proxied.isProxiedHere(t, id.Index) {
		return nil, t.Partitions[id.Index].Leader, nil
	}
	log, err = s.server.lead(t, id.Index)
	return log, -1, err
}

// acknowledge applies acknowledgements, or queues them for [shareCall.forwardAcks].
func (s *shareCall) acknowledge(id assignor.Partition, acks []sharepartition.Ack, mayRenew bool) {
	it := s.item(id)
	log, leader, err := s.logOf(s.server.backend.Topics(), id)
	if err == nil {
		err = sharepartition.Validate(acks, mayRenew)
	}
	switch {
	case err != nil || len(acks) == 0:
	case log == nil:
		s.queueAcks(leader, it, acks)
	default:
		var commit *sharefetch.Commit
		if commit, err = s.member.Acknowledge(log, acks); err == nil {
			it.commits = append(it.commits, commit)
		}
	}
	it.ackErr = cmp.Or(it.ackErr, err)
}

// awaitCommits waits until the acknowledgements are durable, or have failed.
func (s *shareCall) awaitCommits(ctx context.Context) {
	for _, it := range s.items {
		for _, commit := range it.commits {
			it.ackErr = cmp.Or(it.ackErr, commit.Wait(ctx))
		}
	}
}

func (s *shareCall) weight() int { return 256 * (1 + len(s.items)) }

// byTopic groups the items, which clients expect under one entry for each topic.
func (s *shareCall) byTopic() (topics [][]*shareItem) {
	positions := map[backend.TopicID]int{}
	for _, it := range s.items {
		if _, ok := positions[it.id.Topic]; !ok {
			positions[it.id.Topic], topics = len(topics), append(topics, nil)
		}
		topics[positions[it.id.Topic]] = append(topics[positions[it.id.Topic]], it)
	}
	return topics
}

// redirect returns the leader and its epoch if the client has asked another node and has no proxies, and otherwise -1 for both.
func (s *shareCall) redirect(it *shareItem) (leader, epoch int32) {
	if errors.Is(it.ackErr, backend.ErrNotLeader) || errors.Is(it.fetchErr, backend.ErrNotLeader) {
		if t, ok := s.server.backend.Topics().ByID(it.id.Topic); ok && !s.proxied.hasProxies(t) && t.Partitions[it.id.Index].Leader != s.server.backend.NodeID() {
			return t.Partitions[it.id.Index].Leader, t.Partitions[it.id.Index].LeaderEpoch
		}
	}
	return -1, -1
}

// endpoints returns the addresses of the leaders that clients are redirected to.
func (s *shareCall) endpoints() (all []kmsg.ShareFetchResponseNodeEndpoint) {
	var leaders []int32
	for _, it := range s.items {
		if leader, _ := s.redirect(it); leader >= 0 {
			leaders = append(leaders, leader)
		}
	}
	for _, n := range s.server.endpoints(s.conn.info.Via, leaders) {
		all = append(all, kmsg.ShareFetchResponseNodeEndpoint{NodeID: n.ID, Host: n.Host, Port: n.Port, Rack: optional(n.Rack)})
	}
	return all
}

// send writes a response of about the given size.
func (s *shareCall) send(w *answerWriter, resp kmsg.Response, size int) error {
	resp.SetVersion(s.version)
	w.throttle.stamp(resp)
	s.details.answers(resp)
	frame := frameEnd(resp.AppendTo(frameStart(w.encoder(size), s.correlation, true)), 0)
	defer w.keep(frame)
	return w.send(frame)
}

// askShare answers with respond once the coordinator of a share group has run op.
func (c *call) askShare(group string, op any, respond func(*coordinator.ShareAnswer) kmsg.Response) (answer, error) {
	return laterAs(c, &coordinator.ShareRequest{Group: group, Op: op}, respond), nil
}

var errOneSharePartition = fmt.Errorf("%w: a request between nodes names one partition", sharestate.ErrInvalid)

// partitionNumbers returns the numbers of n partitions.
func partitionNumbers(n int32) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}
