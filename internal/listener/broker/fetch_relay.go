package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Relay lets a node serve consumers the partitions of object topics that another node leads. It learns from the leader where the
// records are, and reads them from the object store. All methods are safe for concurrent use.
type Relay interface {
	// Serves reports whether the replicas of a topic relay it.
	Serves(t *backend.Topic) bool
	// Logs returns a read-only log for each partition, or nil where the consumer must go to the leader. It may wait a moment for
	// the leaders' first answers. The relay owns the logs, and closes one when it can no longer follow the leader.
	Logs(partitions []backend.PartitionID) []*partition.Log
	// Answer executes a request of another node's relay, which may wait until ctx ends.
	Answer(ctx context.Context, request []byte) []byte
}

// routeToRelay has the leader name the replica in the consumer's rack, and reports whether this node is that replica and no proxy.
func (f *fetchAnswer) routeToRelay(s *Server, t *backend.Topic, it *fetchItem, replica int32) (isHere bool) {
	if f.follower || s.options.Relay == nil || !s.options.Relay.Serves(t) {
		return false
	}
	if it.err == nil && holdsOffset(it, it.log) && f.redirects.allow(backend.PartitionID{Topic: t.ID, Index: it.index}, it) {
		it.preferred = new(replica)
	}
	return errors.Is(it.err, backend.ErrNotLeader) && replica == s.backend.NodeID() && !f.zoned.isProxiedHere(t, it.index)
}

// serveAsProxy serves the partitions for which this node is the client's proxy, and removes the hints that would send it past proxies.
func (f *fetchAnswer) serveAsProxy(s *Server, items []fetchItem) {
	if len(f.zoned.near) == 0 {
		return
	}
	topics := s.backend.Topics()
	var proxied []*fetchItem
	for i := range items {
		it := &items[i]
		t, exists := topics.ByName(it.topic)
		if !exists || !f.zoned.hasProxies(t) {
			continue
		}
		it.leader = -1
		if errors.Is(it.err, backend.ErrNotLeader) && f.zoned.isProxiedHere(t, it.index) {
			proxied = append(proxied, it)
		}
	}
	for _, c := range openRelayed(s, topics, proxied) { // the client has nowhere else to learn this
		if c.answer.ErrorCode != codeNone {
			c.item.err = leaderError(c.answer.ErrorCode)
			continue
		}
		c.item.log, c.item.err = c.log, nil // for its offsets alone
		c.item.diverged = &epochEnd{c.answer.DivergingEpoch.Epoch, c.answer.DivergingEpoch.EndOffset}
	}
}

// positionCheck is a consumer's position that the relay's log cannot confirm, with what the leader says of it.
type positionCheck struct {
	item   *fetchItem
	id     backend.PartitionID
	log    *partition.Log
	answer *kmsg.FetchResponseTopicPartition // nil if the leader has given none
}

// position is where a consumer reads, in one leader epoch.
type position struct {
	offset                 int64
	lastEpoch, leaderEpoch int32
}

func (it *fetchItem) positionIn(log *partition.Log) position {
	return position{offset: it.offset, lastEpoch: it.lastEpoch, leaderEpoch: log.Offsets().LeaderEpoch}
}

// useRelay is for an item whose last epoch has been compared with the log, which the relay's cannot do.
func (it *fetchItem) useRelay(log *partition.Log) {
	it.log, it.err, it.relayed, it.lastEpoch = log, nil, true, noEpoch
}

// openRelayed gives items the logs of the relay. A relay knows only where the log begins and ends, and that a moment late. So the
// leader checks any other offset, and a last epoch before its own. openRelayed returns the checks that the leader has failed.
func openRelayed(s *Server, topics backend.Topics, items []*fetchItem) (failed []*positionCheck) {
	if len(items) == 0 {
		return nil
	}
	ids, leaders := make([]backend.PartitionID, len(items)), make([]int32, len(items))
	for i, it := range items {
		id, p, _ := findPartition(topics, it.topic, it.index) // the caller has found it
		ids[i], leaders[i] = id, p.Leader
	}
	checks := map[int32][]*positionCheck{}
	for i, log := range s.options.Relay.Logs(ids) {
		switch it := items[i]; {
		case log == nil:
		case relayConfirms(it, log):
			it.useRelay(log)
		case s.options.Forwarder != nil:
			checks[leaders[i]] = append(checks[leaders[i]], &positionCheck{item: it, id: ids[i], log: log})
		}
	}
	var checking sync.WaitGroup
	for leader, asked := range checks {
		checking.Go(func() { checkPositions(s.options.Forwarder.Peer(leader), asked) })
	}
	checking.Wait()
	for _, c := range slices.Concat(slices.Collect(maps.Values(checks))...) {
		switch {
		case c.answer == nil:
		case c.answer.ErrorCode != codeNone || c.answer.DivergingEpoch.Epoch >= 0:
			failed = append(failed, c)
		default:
			if cached := c.item.cached; cached != nil {
				cached.confirmed.Store(new(c.item.positionIn(c.log)))
			}
			c.item.useRelay(c.log)
		}
	}
	return failed
}

// relayConfirms reports whether a position is valid without a request to the leader. Records of the leader's own epoch cannot diverge.
func relayConfirms(it *fetchItem, log *partition.Log) bool {
	at, probe := it.positionIn(log), *it
	if at.lastEpoch == at.leaderEpoch {
		probe.lastEpoch = noEpoch
	}
	if it.cached != nil {
		if confirmed := it.cached.confirmed.Load(); confirmed != nil && *confirmed == at {
			probe.lastEpoch = noEpoch
		}
	}
	return holdsOffset(&probe, log)
}

const (
	checkVersion = 13 // the first that names topics by id
	checkTimeout = 3 * time.Second
)

// checkPositions fetches at the positions with a limit of no bytes.
func checkPositions(leader kmsg.Requestor, checks []*positionCheck) {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes, req.SessionEpoch = checkVersion, -1, 0, finalSessionEpoch
	req.UnknownTags.Set(kafkaext.ProbeTag, []byte{1})
	for _, c := range checks {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset = c.id.Index, c.item.offset
		p.CurrentLeaderEpoch, p.LastFetchedEpoch = c.item.currentEpoch, c.item.lastEpoch
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != c.id.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: c.id.Topic})
		}
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, p)
	}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return
	}
	var answers []kmsg.FetchResponseTopicPartition
	for _, t := range resp.Topics {
		answers = append(answers, t.Partitions...)
	}
	if len(answers) != len(checks) {
		return
	}
	for i, c := range checks {
		c.answer = &answers[i]
	}
}

// maxRedirects is how often a connection is sent away from one offset. A consumer also comes back after each rebalance.
const maxRedirects = 5

// redirectPause is how long a consumer that names its last epoch then stays, also at later offsets. A relay of release 0.9.0 refuses
// all its fetches.
const redirectPause = time.Minute

// redirects remembers where a connection's consumer was when the leader last sent it to a relay. A consumer that keeps coming back
// without progress cannot use the relay, and gets the records at that offset from the leader. The zero value is ready.
type redirects struct {
	mu   sync.Mutex
	last map[backend.PartitionID]redirect
}

type redirect struct {
	offset int64
	count  int
	at     time.Time
}

// allow counts a redirect, unless there have been enough at this offset.
func (r *redirects) allow(id backend.PartitionID, it *fetchItem) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.last[id]
	if last.count == maxRedirects && it.lastEpoch >= 0 && time.Since(last.at) < redirectPause {
		return false
	}
	if last.offset != it.offset {
		last = redirect{offset: it.offset}
	}
	if last.count == maxRedirects {
		return false
	}
	if r.last == nil {
		r.last = map[backend.PartitionID]redirect{}
	}
	last.count++
	last.at = time.Now()
	r.last[id] = last
	return true
}
