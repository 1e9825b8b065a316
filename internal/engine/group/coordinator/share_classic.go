package coordinator

import (
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
)

// handleAsShare answers a request for a share group. The administrative requests of classic groups work on it too, so that tools
// and lag exporters need not know the difference.
func (g *group) handleAsShare(r Request) Answer {
	switch r := r.(type) {
	case *ShareRequest:
		return g.shard.handleShare(r)
	case *Describe:
		d := &Description{State: g.shareState(), ProtocolType: shareProtocol}
		for _, m := range g.share.Members() {
			d.Members = append(d.Members, DescribedMember{ID: m.ID, ClientID: m.ClientID, ClientHost: m.ClientHost})
		}
		return d
	case *Fetch:
		return g.shard.fetchFrom(g.sharesAsOffsets(), r)
	case *Commit:
		if r.Generation >= 0 || g.share.Len() > 0 {
			return Refuse(r, ErrUnknownMember)
		}
		for _, o := range r.Offsets {
			g.share.Reset(assignor.Partition{Topic: o.TopicID, Index: o.Partition}, o.Offset)
		}
		return &CommitAnswer{Offsets: make([]error, len(r.Offsets))}
	case *DeleteOffsets:
		return &DeleteAnswer{Offsets: make([]error, len(r.Offsets)), Err: g.ifNoShareMembers(func() {
			chosen := map[assignor.Partition]bool{}
			for _, o := range r.Offsets {
				t, _ := g.shard.config.Topics.ByName(o.Topic)
				chosen[assignor.Partition{Topic: t.ID, Index: o.Partition}] = true
			}
			g.share.Forget(func(id assignor.Partition) bool { return chosen[id] })
		})}
	case *DeleteGroup:
		return &Done{Err: g.ifNoShareMembers(func() {
			g.share.Delete()
			g.shard.drop(g)
		})}
	case *Join:
		return Refuse(r, ErrInconsistentProtocol)
	}
	return Refuse(r, fmt.Errorf("%w: the id belongs to a share group", ErrGroupNotFound))
}

// sharesAsOffsets returns a classic group whose committed offsets give the same lag.
func (g *group) sharesAsOffsets() *group {
	view := newGroup(g.shard, g.id)
	for _, o := range g.share.Offsets() {
		view.put(OffsetRecord{Topic: o.Topic, Partition: o.Index, Offset: &Offset{Offset: o.Next - o.Unfinished, LeaderEpoch: -1, TopicID: o.Partition.Topic}}, 0)
	}
	return view
}
