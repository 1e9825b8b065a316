package coordinator

import (
	"fmt"
	"iter"
	"math"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
)

// ConsumerRecord is a record of a group of the consumer protocol (KIP-848).
type ConsumerRecord struct {
	Group string
	consumergroup.Record
}

func (ConsumerRecord) isRecord() {}

// ConsumerHeartbeat joins, stays in or leaves a group of the consumer protocol. A member that joins without an id is
// given one. It is answered with a [ConsumerHeartbeatAnswer].
type ConsumerHeartbeat struct {
	Group string
	consumergroup.Heartbeat
}

// ConsumerHeartbeatAnswer answers a [ConsumerHeartbeat].
type ConsumerHeartbeatAnswer struct {
	Err error
	consumergroup.Response
}

// ConsumerDescribe asks for the state of a group of the consumer protocol. It is answered with a [ConsumerDescription].
type ConsumerDescribe struct{ Group string }

// ConsumerDescription answers a [ConsumerDescribe].
type ConsumerDescription struct {
	Err error // ErrGroupNotFound for a classic group too
	consumergroup.Description
}

// GroupID is the member's group.
func (r *ConsumerHeartbeat) GroupID() string { return r.Group }

// GroupID is the group to describe.
func (r *ConsumerDescribe) GroupID() string { return r.Group }

// Refuse returns the answer for a failure.
func (*ConsumerHeartbeat) Refuse(err error) Answer { return &ConsumerHeartbeatAnswer{Err: err} }

// Refuse returns the answer for a failure.
func (*ConsumerDescribe) Refuse(err error) Answer { return &ConsumerDescription{Err: err} }

// Error is why the heartbeat was refused.
func (a *ConsumerHeartbeatAnswer) Error() error { return a.Err }

// Error is why there is no description.
func (a *ConsumerDescription) Error() error { return a.Err }

func (g *group) consumerHost() consumergroup.Host {
	s := g.shard
	return consumergroup.Host{
		Catalog: s.config.Topics, Timers: &s.timers, Now: func() int64 { return s.now }, Wall: s.wall,
		Settings: func() consumergroup.Settings { return s.config.ConsumerSettings(g.id) },
		Append:   func(r consumergroup.Record) { s.appendApplied(ConsumerRecord{g.id, r}) },
		Expired:  g.downgradeIfClassic,
	}
}

// appendApplied appends records that memory reflects already.
func (s *Shard) appendApplied(r ...Record) {
	s.append(r...)
	s.out.Applied = true
}

func (g *group) wrap(records []consumergroup.Record) []Record {
	wrapped := make([]Record, len(records))
	for i, r := range records {
		wrapped[i] = ConsumerRecord{g.id, r}
	}
	return wrapped
}

// isEmpty reports whether the group has no members, in either protocol.
func (g *group) isEmpty() bool {
	return g.state == Empty && (g.consumer == nil || g.consumer.Len() == 0)
}

func (s *Shard) replayConsumer(r ConsumerRecord) {
	g := s.group(r.Group)
	if g.consumer == nil && r.Value != nil {
		g.clearClassic()
		g.consumer = consumergroup.New(g.consumerHost())
	}
	if r.Kind == consumergroup.GroupKind && r.Value == nil {
		g.consumer = nil
	}
	if g.consumer != nil {
		g.consumer.Apply(r.Record)
	}
	s.forget(g)
}

func (s *Shard) consumerHeartbeat(r *ConsumerHeartbeat) Answer {
	joins := r.Epoch == consumergroup.JoinEpoch
	if joins && r.MemberID == "" {
		r.MemberID = s.config.NewID()
	}
	g, err := s.groups[r.Group], r.Validate()
	switch {
	case r.Group == "" || len(r.Group) > math.MaxInt16:
		err = fmt.Errorf("%w: the group id must have 1 to 32767 bytes", consumergroup.ErrInvalidRequest)
	case err != nil || (g != nil && g.consumer != nil):
	case s.config.Topics == noTopics{}:
		err = fmt.Errorf("%w: this coordinator serves the classic protocol only", consumergroup.ErrInvalidRequest)
	case joins:
		g = s.group(r.Group)
		err = g.upgrade()
	case g != nil:
		err = ErrUnknownMember // it expired and the group returned to the classic protocol; it may join again
	default:
		err = ErrGroupNotFound
	}
	a := &ConsumerHeartbeatAnswer{Err: err}
	if err == nil {
		a.Response, a.Err = g.consumer.Heartbeat(&r.Heartbeat)
		g.downgradeIfClassic()
	}
	return a
}

func (s *Shard) consumerDescribe(r *ConsumerDescribe) Answer {
	g := s.groups[r.Group]
	switch {
	case r.Group == "":
		return r.Refuse(ErrInvalidGroup)
	case g == nil || g.consumer == nil:
		return r.Refuse(ErrGroupNotFound)
	}
	return &ConsumerDescription{Description: g.consumer.Describe()}
}

// describeAsClassic keeps tools and lag exporters working that know DescribeGroups only.
func (g *group) describeAsClassic() *Description {
	c := g.consumer.Describe()
	d := &Description{State: State(c.State), ProtocolType: consumerProtocol, Protocol: c.Assignor, Rebalances: c.Rebalances}
	for _, m := range c.Members {
		d.Members = append(d.Members, DescribedMember{
			ID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost, RebalanceMs: m.RebalanceMs,
			Metadata: g.consumer.EncodeSubscription(m.ID), Assignment: g.consumer.EncodeAssignment(m.Assigned),
		})
	}
	return d
}

func (g *group) checkConsumerCommit(r *Commit) error {
	return g.consumer.CheckCommit(r.MemberID, r.InstanceID, r.Generation, func(yield func(consumergroup.Partition) bool) {
		for _, o := range r.Offsets {
			if !yield(consumergroup.Partition{Topic: o.TopicID, Index: o.Partition}) {
				return
			}
		}
	})
}

// noTopics stands in for a missing [Config.Topics].
type noTopics struct{}

// ByName finds none.
func (noTopics) ByName(string) (assignor.Topic, bool) { return assignor.Topic{}, false }

// NameOf finds none.
func (noTopics) NameOf([16]byte) (string, bool) { return "", false }

// Names yields none.
func (noTopics) Names() iter.Seq[string] { return func(func(string) bool) {} }
