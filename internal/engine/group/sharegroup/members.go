package sharegroup

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// Member epochs with a meaning of their own.
const (
	JoinEpoch  = 0
	LeaveEpoch = -1
)

// Member is what is stored of a member.
type Member struct {
	Epoch, PreviousEpoch       int32
	Rack, ClientID, ClientHost string
	Topics                     []string // sorted
}

type member struct {
	Member
	assigned []assignor.Topic // as last sent; nil after a load
	session  timerheap.Timer
}

// Heartbeat joins, stays in or leaves a group. Nil Topics and an empty Rack are unchanged.
type Heartbeat struct {
	ID string
	Member
}

// Response answers a [Heartbeat].
type Response struct {
	Epoch, IntervalMs int32
	Assignment        []assignor.Topic // with all their partitions; nil if unchanged
}

// Validate returns an error that matches sharestate.ErrInvalid for a malformed heartbeat.
func (h Heartbeat) Validate() error {
	switch {
	case h.ID == "" || len(h.ID) > math.MaxInt16:
		return fmt.Errorf("%w: the member id must have 1 to 32767 bytes", sharestate.ErrInvalid)
	case h.Epoch < LeaveEpoch:
		return fmt.Errorf("%w: member epoch %d", sharestate.ErrInvalid, h.Epoch)
	case h.Epoch == JoinEpoch && len(h.Topics) == 0:
		return fmt.Errorf("%w: a member must subscribe to a topic when it joins", sharestate.ErrInvalid)
	}
	size := len(h.Rack)
	for _, topic := range h.Topics {
		size += len(topic) + 1
	}
	if size > maxSubscriptionBytes {
		return fmt.Errorf("%w: the subscription has more than %d bytes", sharestate.ErrInvalid, maxSubscriptionBytes)
	}
	return nil
}

const maxSubscriptionBytes = 512 << 10

// Heartbeat handles a valid heartbeat. It returns the errors of package consumergroup.
func (g *Group) Heartbeat(h Heartbeat) (Response, error) {
	settings, old := g.host.Settings(), g.members[h.ID]
	switch {
	case old == nil && h.Epoch != JoinEpoch:
		return Response{}, consumergroup.ErrUnknownMember
	case old == nil && settings.MaxSize > 0 && len(g.members) >= settings.MaxSize:
		return Response{}, consumergroup.ErrGroupFull
	case h.Epoch == LeaveEpoch:
		g.remove(h.ID)
		return Response{Epoch: LeaveEpoch}, nil
	case h.Epoch == JoinEpoch:
		old = &member{}
	case h.Epoch != old.Epoch && h.Epoch != old.PreviousEpoch: // the previous one: the last response was lost
		return Response{}, consumergroup.ErrFencedEpoch
	}
	topics := old.Topics
	if h.Topics != nil {
		topics = slices.Compact(slices.Sorted(slices.Values(h.Topics)))
	}
	assigned := g.assign(topics)
	if old.assigned == nil || !slices.Equal(assigned, old.assigned) || !slices.Equal(topics, old.Topics) {
		for _, t := range assigned {
			g.meetTopic(t.ID)
		}
		g.BumpEpoch()
		g.write(Record{Kind: MemberKind, Member: h.ID, Value: Member{g.epoch, h.Epoch, cmp.Or(h.Rack, old.Rack), h.ClientID, h.ClientHost, topics}})
	}
	m := g.members[h.ID]
	m.assigned = assigned
	g.host.Timers.Set(&m.session, g.host.Now()+int64(settings.SessionMs))
	r := Response{Epoch: m.Epoch, IntervalMs: settings.HeartbeatMs}
	if h.Epoch != m.Epoch || h.Topics != nil {
		r.Assignment = assigned
	}
	return r, nil
}

func (g *Group) assign(names []string) []assignor.Topic {
	topics := []assignor.Topic{}
	for _, name := range names {
		if t, ok := g.host.Catalog.ByName(name); ok {
			topics = append(topics, t)
		}
	}
	return topics
}

func (g *Group) remove(id string) {
	g.write(Record{Kind: MemberKind, Member: id})
	g.BumpEpoch()
}

func (g *Group) applyMember(r Record) {
	if old := g.members[r.Member]; old != nil {
		g.host.Timers.Stop(&old.session)
		delete(g.members, r.Member)
	}
	if stored, ok := r.Value.(Member); ok {
		m := &member{Member: stored}
		m.session.Fire = func(int64) { g.remove(r.Member) }
		g.members[r.Member] = m
	}
}

// Loaded starts the session of every member anew.
func (g *Group) Loaded() {
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		g.host.Timers.Set(&g.members[id].session, g.host.Now()+int64(g.host.Settings().SessionMs))
	}
}

// Len returns the number of members.
func (g *Group) Len() int { return len(g.members) }

// DescribedMember is a member and its topics.
type DescribedMember struct {
	ID string
	Member
	Assignment []assignor.Topic
}

// Members returns the members in the order of their ids.
func (g *Group) Members() (all []DescribedMember) {
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		all = append(all, DescribedMember{id, g.members[id].Member, g.assign(g.members[id].Topics)})
	}
	return all
}
