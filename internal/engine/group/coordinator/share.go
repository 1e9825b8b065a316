package coordinator

import (
	"fmt"
	"hash/crc32"
	"math"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
)

// shareProtocol is the type and the protocol type of share groups.
const shareProtocol = "share"

func (s *Shard) newShareGroup(id string) *group {
	g := s.group(id)
	g.share = sharegroup.New(sharegroup.Host{
		Catalog: s.config.Topics, Timers: &s.timers, Now: func() int64 { return s.now },
		Settings: func() consumergroup.Settings { return s.config.ShareSettings(id) },
		NewToken: func() int32 { return int32(crc32.ChecksumIEEE([]byte(s.config.NewID()))) },
		Rewinds:  s.shareRewinds,
		Append:   func(r sharegroup.Record) { s.appendApplied(ShareRecord{id, r}) },
	})
	return g
}

func (s *Shard) replayShare(r ShareRecord) {
	g := s.groups[r.Group]
	if g == nil || g.share == nil {
		if r.Value == nil {
			return
		}
		g = s.newShareGroup(r.Group)
	}
	g.share.Apply(r.Record)
	if r.Kind == sharegroup.GroupKind && r.Value == nil {
		g.share = nil
		s.forget(g)
	}
}

// shareGroupOf finds the group of a request, and creates it for a join or a reset.
func (s *Shard) shareGroupOf(r *ShareRequest) (*group, error) {
	offsets, _ := r.Op.(ShareReset)
	creates := len(offsets) > 0
	if h, ok := r.Op.(sharegroup.Heartbeat); ok {
		if err := h.Validate(); err != nil {
			return nil, err
		}
		creates = h.Epoch == sharegroup.JoinEpoch
	}
	g := s.groups[r.Group]
	switch {
	case r.Group == "" || len(r.Group) > math.MaxInt16:
		return nil, ErrInvalidGroup
	case g == nil && creates:
		g = s.newShareGroup(r.Group)
		g.share.BumpEpoch()
	case g == nil:
		return nil, ErrGroupNotFound
	case g.share == nil:
		return nil, fmt.Errorf("%w: the id belongs to a group that is not a share group", ErrGroupNotFound)
	}
	return g, nil
}

func (s *Shard) handleShare(r *ShareRequest) Answer {
	g, err := s.shareGroupOf(r)
	if err != nil {
		return r.Refuse(err)
	}
	a := &ShareAnswer{}
	switch op := r.Op.(type) {
	case sharegroup.Heartbeat:
		a.Heartbeat, a.Err = g.share.Heartbeat(op)
	case ShareDescribe:
		a.State, a.Epoch, a.Members, a.Offsets = g.shareState(), g.share.Epoch(), g.share.Members(), g.share.Offsets()
	case ShareLoad:
		if !s.shareRewinds(op.Partition).IsCompleteFor(op.LeaderEpoch) {
			return r.Refuse(ErrLoading)
		}
		a.Loaded, a.Token, a.Err = g.share.Load(op.Partition, op.LeaderEpoch)
	case ShareStore:
		a.Err = g.share.Store(op.Partition, op.Token, op.Change)
	case ShareReset:
		a.Err = g.ifNoShareMembers(func() {
			for id, offset := range op {
				g.share.Reset(id, offset)
			}
		})
	case ShareForget:
		a.Err = g.ifNoShareMembers(func() { g.share.Forget(op) })
	}
	return a
}

func (g *group) shareState() State {
	if g.share.Len() == 0 {
		return Empty
	}
	return Stable
}

func (g *group) ifNoShareMembers(change func()) error {
	if g.share.Len() > 0 {
		return ErrNonEmptyGroup
	}
	change()
	return nil
}

// sweepShares drops the state of deleted topics. As in Kafka, a share group does not expire.
func (g *group) sweepShares() {
	g.share.Forget(func(id assignor.Partition) bool {
		_, exists := g.shard.config.Topics.NameOf(id.Topic)
		return !exists
	})
}
