package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// watermarkDelay is how long a follower's fetch waits for records once its high watermark is stale. Answering at once would
// double the round trips of a busy partition.
const watermarkDelay = 10 * time.Millisecond

// routeReplicas adapts authorized items to replicated partitions.
func (f *fetchAnswer) routeReplicas(s *Server, items []fetchItem) {
	switch {
	case f.replica:
		for i := range items {
			if it := &items[i]; it.err == nil && it.log.Replica() == nil {
				it.err = backend.ErrNotLeader
			}
		}
	case f.rack != "":
		f.preferRack(s, items)
	}
}

// acknowledge tells each log how far the follower has stored it.
func (f *fetchAnswer) acknowledge(node int32, brokerEpoch uint64) {
	for i := range f.items {
		it := &f.items[i]
		if it.err != nil {
			continue
		}
		if diverging, err := checkEpochs(it); err == nil && diverging.epoch < 0 && it.offset <= it.log.Offsets().LogEnd {
			it.err = it.log.Replica().Fetched(it.currentEpoch, isr.Fetch{
				Node: node, BrokerEpoch: brokerEpoch, Offset: it.offset, LogStart: it.followerStart,
			})
		}
	}
}

// preferRack lets a consumer read from an in-sync follower in its rack: the leader names one, and the follower serves it.
func (f *fetchAnswer) preferRack(s *Server, items []fetchItem) {
	var near []int32
	for _, n := range s.backend.Nodes(f.via) {
		if n.Rack == f.rack {
			near = append(near, n.ID)
		}
	}
	topics, self := s.backend.Topics(), s.backend.NodeID()
	var relayed []*fetchItem
	for i := range items {
		it := &items[i]
		id, p, err := findPartition(topics, it.topic, it.index)
		if err != nil || slices.Contains(near, p.Leader) {
			continue
		}
		t, _ := topics.ByID(id.Topic)
		nearest := slices.IndexFunc(p.InSync, func(node int32) bool { return slices.Contains(near, node) })
		switch {
		case nearest < 0:
		case !t.Config.Storage.OnDisk():
			if f.routeToRelay(s, t, it, p.InSync[nearest]) {
				relayed = append(relayed, it)
			}
		case it.err == nil && holdsOffset(it, it.log):
			it.preferred = &p.InSync[nearest]
		case errors.Is(it.err, backend.ErrNotLeader) && p.InSync[nearest] == self:
			if log, err := s.cluster().Replica(id.Topic, id.Index); err == nil && holdsOffset(it, log) {
				it.log, it.err = log, nil
			}
		}
	}
	openRelayed(s, topics, relayed)
}

// holdsOffset reports whether a log can serve a fetch without an error. Only the leader may tell a consumer to reset its offset.
func holdsOffset(it *fetchItem, log *partition.Log) bool {
	probe, o := *it, log.Offsets()
	probe.log = log
	diverging, err := checkEpochs(&probe)
	return err == nil && diverging.epoch < 0 && it.offset >= o.LogStart && it.offset <= o.LogEnd
}

// readLog reads as far as the client may.
func (f *fetchAnswer) readLog(ctx context.Context, it *fetchItem, maxBytes int, minOne bool) (partition.Read, error) {
	if f.replica {
		return it.log.Replica().Read(ctx, it.offset, maxBytes, minOne)
	}
	if it.preferred != nil {
		maxBytes, minOne = 0, false
	}
	r, err := it.log.Read(ctx, it.offset, f.isolation, maxBytes, minOne)
	if it.relayed && errors.Is(err, partition.ErrOffsetOutOfRange) {
		err = backend.ErrNotLeader // only the leader may tell a consumer to reset its offset
	}
	return r, err
}

// followerIsStale reports whether a follower has yet to learn a high watermark or log start.
func (f *fetchAnswer) followerIsStale() bool {
	if !f.replica || f.session == nil {
		return false
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	for i := range f.items {
		if it := &f.items[i]; it.log != nil {
			if o := it.log.Offsets(); o.HighWatermark != it.cached.highWatermark || o.LogStart != it.cached.logStart {
				return true
			}
		}
	}
	return false
}
