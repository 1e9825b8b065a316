package broker

import (
	"context"
	"errors"
	"sync"

	"github.com/tidemark-io/tidemark/partition"
)

// Relay lets a node serve consumers the partitions of object topics that another node leads. It learns from the leader where the
// records are, and reads them from the object store. All methods are safe for concurrent use.
type Relay interface {
	// Serves reports whether the replicas of a topic relay it.
	Serves(t *Topic) bool
	// Logs returns a read-only log for each partition, or nil where the consumer must go to the leader. It may wait a moment for
	// the leaders' first answers. The relay owns the logs, and closes one when it can no longer follow the leader.
	Logs(partitions []PartitionID) []*partition.Log
	// Answer executes a request of another node's relay, which may wait until ctx ends.
	Answer(ctx context.Context, request []byte) []byte
}

// RelayTag is the tagged field of DescribeCluster that holds the request and the result of [Relay.Answer]. It needs ClusterAction.
const RelayTag = 0x544d60

// routeToRelay has the leader name the replica in the consumer's rack, and reports whether this node is that replica. A client
// that names the epoch of its last record stays with the leader, which alone can compare it with the log.
func (f *fetchAnswer) routeToRelay(s *Server, t *Topic, it *fetchItem, replica int32) (isHere bool) {
	if f.follower || it.lastEpoch >= 0 || s.options.Relay == nil || !s.options.Relay.Serves(t) {
		return false
	}
	if it.err == nil && holdsOffset(it, it.log) && f.redirects.allow(PartitionID{t.ID, it.index}, it.offset) {
		it.preferred = new(replica)
	}
	return errors.Is(it.err, ErrNotLeader) && replica == s.backend.NodeID()
}

// openRelayed gives items the logs of the relay.
func openRelayed(s *Server, topics Topics, items []*fetchItem) {
	if len(items) == 0 {
		return
	}
	ids := make([]PartitionID, len(items))
	for i, it := range items {
		ids[i], _, _ = findPartition(topics, it.topic, it.index) // the caller has found it
	}
	for i, log := range s.options.Relay.Logs(ids) {
		if it := items[i]; log != nil && holdsOffset(it, log) {
			it.log, it.err, it.relayed = log, nil, true
		}
	}
}

// maxRedirects is how often a connection is sent away from one offset. A consumer also comes back after each rebalance.
const maxRedirects = 5

// redirects remembers where a connection's consumer was when the leader last sent it to a relay. A consumer that keeps coming back
// without progress cannot use the relay, and gets the records at that offset from the leader. The zero value is ready.
type redirects struct {
	mu   sync.Mutex
	last map[PartitionID]redirect
}

type redirect struct {
	offset int64
	count  int
}

// allow counts a redirect, unless there have been enough at this offset.
func (r *redirects) allow(id PartitionID, offset int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.last[id]
	if last.offset != offset {
		last = redirect{offset: offset}
	}
	if last.count == maxRedirects {
		return false
	}
	if r.last == nil {
		r.last = map[PartitionID]redirect{}
	}
	last.count++
	r.last[id] = last
	return true
}
