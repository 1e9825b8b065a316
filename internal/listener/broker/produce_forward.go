package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// A proxy (zone_leaders.go) checks a producer's rights and quotas, and forwards its batches. It orders nothing and acknowledges
// nothing: each answer is the leader's. Four rules make it as safe as a connection from the client to the leader:
//
//   - Each connection of a client has its own [backend.Upstream] to each leader, which keeps the order and never sends anything twice.
//     When that fails, the client's connection is closed.
//   - The client's connection is also closed before it would pass a partition's batches to a second node. Otherwise a batch that the
//     former leader refuses could be overtaken by the next one, at a new leader that does not know the producer and so accepts it.
//   - Once a batch without a sequence is refused with an error that producers retry, the connection's [pipeline] refuses the later ones
//     for that partition, here and at the leader. That ends when the producer has seen all its answers, or with the connection.
//   - The leader refuses a batch once its producer's timeout may have ended, since that producer may have gone on elsewhere.

// Forwarder carries the requests of a proxy to leaders. All methods are safe for concurrent use.
type Forwarder interface {
	// Others returns the other live nodes, and Peer a way to send single requests to one.
	Others() []int32
	Peer(node int32) kmsg.Requestor
	// CatchUp returns once this node has the metadata and the settings that any other had at the call, or gives up after a moment.
	CatchUp(ctx context.Context)
	// Connect returns a new upstream without waiting. The caller closes it.
	Connect(leader int32) backend.Upstream
	// Load returns a copy of the staged batch at a place that an upstream has put into [kafkaext.StagedTag].
	Load(ctx context.Context, place []byte) ([]byte, error)
	// Clock returns the [kafkaext.DeadlineTag] of a response to a proxy, and TimeAt the time that this tag of a request names.
	Clock() []byte
	TimeAt(reading []byte) (_ time.Time, isValid bool)
}

var (
	errLeaderMoved   = errors.New("a partition that was written through this node has another leader")
	errNoAnswer      = errors.New("the leader has not answered a forwarded request")
	errRefusedBefore = errors.New("the producer must first send a batch again that was refused")
	errForwardedLate = &codedError{codeRequestTimedOut, "the request has timed out on its way to the leader"}
)

// forwarding is what a connection's reader keeps as a proxy, or as a leader that proxies write to.
type forwarding struct {
	upstreams map[int32]backend.Upstream
	leaders   map[backend.PartitionID]int32 // the node that got the connection's batches, which may be this one

	// hasRefused is set by the writer, when it answers a batch without a sequence with an error that producers retry.
	hasRefused atomic.Bool

	// See produce_paths.go.
	producer             producerKey // zero until it is needed
	paths                map[backend.PartitionID]*producerPath
	waitBegan, waitEnded time.Time
}

func (f *forwarding) upstream(forwarder Forwarder, leader int32) backend.Upstream {
	u := f.upstreams[leader]
	if u != nil && !u.IsIdle() {
		return u
	}
	if u != nil {
		u.Close()
	}
	if f.upstreams == nil {
		f.upstreams = map[int32]backend.Upstream{}
	}
	f.upstreams[leader] = forwarder.Connect(leader)
	return f.upstreams[leader]
}

func (f *forwarding) close() {
	for _, u := range f.upstreams {
		u.Close()
	}
	clear(f.upstreams)
}

// answerTransit is how long after an answer was written the client counts as having seen it.
const answerTransit = 20 * time.Millisecond

// recoverFromRefusal lets a connection write again after [forwarding.hasRefused]. A request that may have been sent before the client
// saw the refusal closes the connection instead, and the client sends everything again in order.
func (c *conn) recoverFromRefusal() error {
	if !c.forwarding.hasRefused.Swap(false) {
		return nil
	}
	if c.waiting.Load() > 0 || time.Since(c.opened)-time.Duration(c.active.Load()) < answerTransit {
		return &hangUp{backend.ClosedLeaderChanged, errRefusedBefore}
	}
	c.forwarding.close() // the leaders remember refusals with each upstream
	c.pipeline.forgetUnsequenced()
	return nil
}

// keepsOrder reports whether the [pipeline] is to remember a batch. t may be nil.
func (p *producing) keepsOrder(t *backend.Topic, h *batch.Header) bool {
	switch {
	case p.req.Acks == 0: // a failure closes the connection
		return false
	case h.HasProducer():
		return true
	case t == nil || t.Config.Storage.OnDisk():
		return false
	}
	return p.namesProducer || p.proxied.hasProxies(t) || p.forwarded != nil
}

// noteRefusals comes before the answer is sent, and so before the client's reaction to it.
func (a *produceAnswer) noteRefusals() {
	for i, key := range a.keys {
		if a.hasRefused != nil && key.isUnsequenced() && slices.Contains(transientCodes, a.partitions[i].ErrorCode) {
			a.hasRefused.Store(true)
		}
	}
}

// route decides which batches of the request are forwarded, before any is appended.
func (p *producing) route() error {
	if err := p.conn.recoverFromRefusal(); err != nil {
		return err
	}
	p.proxied = p.zoned()
	state, self := &p.conn.forwarding, p.server.backend.NodeID()
	isValid := !p.unlawful && p.req.Acks >= -1 && p.req.Acks <= 1
	if !isValid || (p.proxied.zone == "" && state.leaders == nil) {
		return nil
	}
	if state.leaders == nil {
		state.leaders = map[backend.PartitionID]int32{}
	}
	for i, found := range p.found {
		if found.unknown != nil || found.topic.Config.Storage.OnDisk() {
			continue
		}
		for j := range p.req.Topics[i].Partitions {
			rp := &p.req.Topics[i].Partitions[j]
			if checkPartition(found.topic, rp.Partition, nil) != nil {
				continue
			}
			id, leader := backend.PartitionID{Topic: found.topic.ID, Index: rp.Partition}, found.topic.Partitions[rp.Partition].Leader
			former, known := state.leaders[id]
			wasProxy := known && former == leader && leader != self // the client changes its path when it next asks for metadata
			isForwarded := (wasProxy || p.proxied.isProxiedHere(found.topic, rp.Partition)) && checkRecords(rp.Records, p.version) == nil
			if leader != self && !isForwarded {
				continue // it is refused here
			}
			if known && former != leader {
				return &hangUp{backend.ClosedLeaderChanged, errLeaderMoved}
			}
			state.leaders[id] = leader
			if isForwarded {
				p.forward(rp, leader)
			}
		}
	}
	return nil
}

func (p *producing) forward(rp *kmsg.ProduceRequestTopicPartition, leader int32) {
	if p.forwarded == nil {
		p.forwarded = map[*kmsg.ProduceRequestTopicPartition]int32{}
	}
	p.forwarded[rp] = leader
}

// forwardedPart is the batches of a request that went to one leader.
type forwardedPart struct {
	request  *kmsg.ProduceRequest
	places   []int // in [produceAnswer.partitions], in the order of the request
	response <-chan *kmsg.ProduceResponse
}

// sendForwarded hands the batches that [producing.route] chose to the upstreams.
func (p *producing) sendForwarded(a *produceAnswer, blocked bool) error {
	a.hidesLeaders = len(p.proxied.near) > 0
	if p.forwarded == nil {
		return nil
	}
	for leader, part := range p.divide(a, blocked) {
		var err error
		part.response, err = p.conn.forwarding.upstream(p.server.options.Forwarder, leader).Send(p.conn.ctx, backend.Forward{
			Request: part.request, Connected: p.conn.opened, Arrived: p.arrived, Timeout: p.deadline.Sub(p.arrived),
			Blocked: blocked, Unanswered: p.req.Acks == 0,
		})
		if err != nil {
			return &hangUp{backend.ClosedLeaderChanged, fmt.Errorf("forwarding to node %d: %w", leader, err)}
		}
		part.request = nil
		a.forwarded = append(a.forwarded, part)
	}
	return nil
}

// divide makes a request for each leader. The connection's [pipeline] refuses a batch whose predecessor was refused here.
func (p *producing) divide(a *produceAnswer, blocked bool) map[int32]*forwardedPart {
	parts := map[int32]*forwardedPart{}
	n := -1
	for i := range p.req.Topics {
		rt := &p.req.Topics[i]
		for j := range rt.Partitions {
			n++
			rp := &rt.Partitions[j]
			leader, isForwarded := p.forwarded[rp]
			if !isForwarded || !p.admitForwarded(a, n, p.found[i].topic, rt, rp) {
				continue
			}
			if parts[leader] == nil {
				parts[leader] = &forwardedPart{request: p.requestForLeader(blocked)}
			}
			part, t := parts[leader], p.found[i].topic
			part.places = append(part.places, n)
			if topics := part.request.Topics; len(topics) == 0 || topics[len(topics)-1].TopicID != t.ID {
				part.request.Topics = append(topics, kmsg.ProduceRequestTopic{Topic: t.Name, TopicID: t.ID})
			}
			last := &part.request.Topics[len(part.request.Topics)-1]
			last.Partitions = append(last.Partitions, kmsg.ProduceRequestTopicPartition{Partition: rp.Partition, Records: rp.Records})
		}
	}
	return parts
}

// admitForwarded reports whether the nth batch of the request may go on, and otherwise answers it.
func (p *producing) admitForwarded(a *produceAnswer, n int, t *backend.Topic, rt *kmsg.ProduceRequestTopic, rp *kmsg.ProduceRequestTopicPartition) bool {
	out := &a.partitions[n]
	*out = kmsg.NewProduceResponseTopicPartition()
	out.Partition = rp.Partition
	h, err := batch.ParseHeader(rp.Records)
	if err != nil || !p.keepsOrder(t, &h) {
		return true
	}
	key := newPipelineKey(rt, rp.Partition, &h)
	if err = a.pipeline.check(key, &h, p.version); err != nil {
		failAfterAppend(out, err, p.version)
	}
	a.pipeline.record(key, &h, nil, out.ErrorCode)
	a.keys[n] = key
	return err == nil
}

// requestForLeader keeps the client's version where it can, since that says how transactions work.
func (p *producing) requestForLeader(blocked bool) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks = max(p.version, backend.FirstTaggedProduce), -1
	if p.req.TransactionID != nil {
		req.TransactionID = new(strings.Clone(*p.req.TransactionID)) // the original aliases the frame
	}
	flag := byte(0)
	if blocked {
		flag = 1
	}
	req.UnknownTags.Set(kafkaext.ForwardedTag, []byte{flag})
	producer := p.producerKey()
	req.UnknownTags.Set(kafkaext.ProducerTag, producer[:])
	return req
}

// awaitForwarded fills in the leaders' answers. An error closes the connection, after which the client retries in order.
func (a *produceAnswer) awaitForwarded(ctx context.Context) error {
	for _, part := range a.forwarded {
		var resp *kmsg.ProduceResponse
		select {
		case resp = <-part.response:
		case <-ctx.Done():
			return ctx.Err()
		}
		var answers []kmsg.ProduceResponseTopicPartition
		if resp != nil {
			for _, t := range resp.Topics {
				answers = append(answers, t.Partitions...)
			}
		}
		if len(answers) != len(part.places) {
			return &hangUp{backend.ClosedLeaderChanged, errNoAnswer}
		}
		for i, n := range part.places {
			a.partitions[n] = answers[i]
			a.partitions[n].ErrorCode = retriable(answers[i].ErrorCode, a.resp.Version <= 3)
		}
	}
	return nil
}

// hideLeaders removes the hints that would send a producer past its proxies. It asks Metadata instead.
func (a *produceAnswer) hideLeaders() {
	for i := range a.partitions {
		a.partitions[i].CurrentLeader.LeaderID, a.partitions[i].CurrentLeader.LeaderEpoch = -1, -1
	}
}

// loadStaged is the leader's side: it gives the request of a proxy its batches from the store. From there on it is an ordinary one.
// A failure closes the connection, so that no later batch overtakes these.
func (p *producing) loadStaged() error {
	flag := backend.Tagged(&p.req.UnknownTags, kafkaext.ForwardedTag)
	if len(flag) != 1 {
		return nil
	}
	if p.server.options.Forwarder == nil || !p.allowed(auth.ClusterAction, auth.Cluster()) {
		return errors.New("only a node of the cluster may forward a request")
	}
	// The producers of a fenced proxy are told of another node, and go there without waiting for their timeouts.
	var proxy int32
	if _, err := fmt.Sscanf(p.clientID, auth.NodeClientID+"%d", &proxy); err == nil && !slices.Contains(p.server.options.Forwarder.Others(), proxy) {
		return &hangUp{backend.ClosedFailedProduce, fmt.Errorf("node %d has forwarded a request, but is fenced", proxy)}
	}
	p.isFromProxy, p.isBlockedAtProxy = true, flag[0] == 1
	if key := backend.Tagged(&p.req.UnknownTags, kafkaext.ProducerTag); len(key) == len(producerKey{}) {
		p.conn.forwarding.producer, p.namesProducer = producerKey(key), true
	}
	if deadline, isNamed := p.server.options.Forwarder.TimeAt(backend.Tagged(&p.req.UnknownTags, kafkaext.DeadlineTag)); isNamed {
		p.deadline = earlier(p.deadline, deadline)
	}
	ctx, cancel := context.WithDeadline(p.conn.reading, p.deadline)
	defer cancel()
	left := int(p.server.options.SocketRequestMaxBytes)
	for i := range p.req.Topics {
		for j := range p.req.Topics[i].Partitions {
			rp := &p.req.Topics[i].Partitions[j]
			place := backend.Tagged(&rp.UnknownTags, kafkaext.StagedTag)
			if place == nil {
				continue
			}
			var err error
			if rp.Records, err = p.server.options.Forwarder.Load(ctx, place); err != nil {
				return &hangUp{backend.ClosedFailedProduce, fmt.Errorf("reading a staged batch: %w", err)}
			}
			left -= len(rp.Records)
			if left < 0 {
				return errors.New("the staged batches of a request are larger than socket.request.max.bytes")
			}
		}
	}
	return nil
}
