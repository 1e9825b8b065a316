package coordinator

import (
	"cmp"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
)

// A group has the consumer protocol from when its first member of that protocol joins, until only classic members are
// left or a classic member joins it empty. Offsets stay where they are.

// upgrade converts a classic group, with its members.
func (g *group) upgrade() (err error) {
	s := g.shard
	if len(g.members) > 0 && g.protocolType != consumerProtocol {
		return fmt.Errorf("%w: it is a classic group of protocol type %q", ErrGroupNotFound, g.protocolType)
	}
	var members []consumergroup.ClassicMember
	for _, m := range g.ordered() {
		if !m.isNew { // a new one owns nothing and joins again
			members = append(members, consumergroup.ClassicMember{
				ID: m.id, InstanceID: m.instance, ClientID: m.clientID, ClientHost: m.clientHost, RebalanceMs: m.rebalanceMs,
				Classic: classicOf(m.sessionMs, m.protocols), Assignment: m.assignment,
			})
		}
	}
	if g.consumer, err = consumergroup.Upgrade(g.consumerHost(), g.generation, members); err != nil {
		return fmt.Errorf("%w: the classic group cannot be converted while it has members: %s", ErrGroupNotFound, err.Error())
	}
	if g.recorded != nil {
		s.out.Records = append([]Record{GroupRecord{Group: g.id}}, s.out.Records...)
	}
	g.clearClassic()
	return nil
}

func classicOf(sessionMs int32, protocols []Protocol) consumergroup.Classic {
	c := consumergroup.Classic{SessionMs: sessionMs}
	for _, p := range protocols {
		c.Protocols = append(c.Protocols, consumergroup.Protocol(p))
	}
	return c
}

// clearClassic drops the state of the classic protocol. Parked members join again.
func (g *group) clearClassic() {
	for id := range g.pending {
		g.forgetPending(id)
	}
	for _, m := range g.ordered() {
		g.shard.dropParked(m, ErrRebalancing)
		g.shard.timers.Stop(&m.session)
	}
	g.shard.timers.Stop(&g.phase)
	g.clearMembers()
	g.recorded, g.protocolType = nil, consumerProtocol
}

func (g *group) downgradeIfClassic() {
	if g.consumer.AllClassic() {
		g.downgrade()
	}
}

// downgrade converts a group without members of the consumer protocol.
func (g *group) downgrade() {
	s, c := g.shard, g.consumer
	d := c.Describe()
	s.appendApplied(g.wrap(c.Tombstones())...)
	c.Close()
	g.consumer, g.generation, g.sinceMs = nil, 0, s.wall()
	for _, m := range d.Members {
		converted := &member{
			id: m.ID, instance: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost,
			sessionMs: m.Classic.SessionMs, rebalanceMs: m.RebalanceMs, assignment: c.EncodeAssignment(m.Assigned),
		}
		for _, p := range m.Classic.Protocols {
			converted.protocols = append(converted.protocols, Protocol(p))
		}
		g.add(converted)
		g.touch(converted)
		g.generation = max(g.generation, m.Epoch)
	}
	if len(g.members) > 0 {
		g.state, g.protocol = Stable, g.selectProtocol()
		g.rebalance()
	}
	// A record reads as Stable, though partitions may lack an owner. A generation that no member has makes them all join
	// again if the coordinator restarts before the rebalance ends.
	record := g.record(currentAssignment)
	record.State.Generation++
	g.recorded = record.State
	s.appendApplied(record)
}

// handleClassic answers a classic member's request to a group of the consumer protocol. It returns nil for a request that
// takes the usual path.
func (g *group) handleClassic(r Request) Answer {
	switch r := r.(type) {
	case *Join:
		if g.isEmpty() {
			if g.shard.checkJoin(r) == nil {
				g.downgrade()
			}
			return nil
		}
		defer g.downgradeIfClassic() // it may have replaced a static member
		return g.joinConsumers(r)
	case *Sync:
		if differs(r.ProtocolType, consumerProtocol) {
			return Refuse(r, ErrInconsistentProtocol)
		}
		a := &SyncAnswer{ProtocolType: consumerProtocol}
		a.Protocol, a.Assignment, a.Err = g.consumer.Sync(r.MemberID, r.InstanceID, r.Generation)
		return a
	case *Heartbeat:
		return &Done{Err: g.consumer.ClassicHeartbeat(r.MemberID, r.InstanceID, r.Generation)}
	case *Leave:
		a := &LeaveAnswer{}
		for _, m := range r.Members {
			a.Members = append(a.Members, g.consumer.Remove(m.ID, m.InstanceID))
		}
		g.downgradeIfClassic()
		return a
	}
	return nil
}

func (g *group) joinConsumers(r *Join) Answer {
	if err := g.shard.checkJoin(r); err != nil || r.ProtocolType != consumerProtocol {
		return Refuse(r, cmp.Or(err, ErrInconsistentProtocol))
	}
	id := r.MemberID
	if id == "" {
		id = cmp.Or(r.InstanceID, r.ClientID) + "-" + g.shard.config.NewID()
		if r.RequireKnownID && r.InstanceID == "" {
			return refuseJoin(id, ErrMemberIDRequired)
		}
	}
	generation, err := g.consumer.Join(consumergroup.ClassicMember{
		ID: id, InstanceID: r.InstanceID, ClientID: r.ClientID, ClientHost: r.ClientHost, RebalanceMs: r.RebalanceMs,
		Classic: classicOf(r.SessionMs, r.Protocols),
	}, r.MemberID == "")
	if err != nil {
		return Refuse(r, err)
	}
	return &JoinAnswer{MemberID: id, Generation: generation, ProtocolType: consumerProtocol, Protocol: r.Protocols[0].Name}
}
