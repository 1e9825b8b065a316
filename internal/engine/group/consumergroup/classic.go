package consumergroup

import (
	"errors"
	"fmt"
	"slices"
)

// While a group migrates it serves members of the classic protocol too. Their generation is their member epoch, none of
// them leads, and a heartbeat answered with ErrRebalancing makes them report their partitions in a new JoinGroup.

// ClassicMember is a member of the classic protocol.
type ClassicMember struct {
	ID, InstanceID       string
	ClientID, ClientHost string
	RebalanceMs          int32
	Classic
	Assignment []byte // for [Upgrade]
}

// parse returns a classic member's subscription, and the partitions that it says it owns.
func (g *Group) parse(c ClassicMember) (s Subscription, owned []Partition, err error) {
	size, valid := 0, len(c.Protocols) > 0 && fits(c.ID, c.InstanceID)
	for _, p := range c.Protocols {
		size, valid = size+len(p.Name)+len(p.Metadata)+2, valid && fits(p.Name)
	}
	if !valid || size > maxMemberBytes {
		return s, nil, ErrInconsistentProtocol
	}
	s = Subscription{InstanceID: c.InstanceID, ClientID: c.ClientID, ClientHost: c.ClientHost, RebalanceMs: c.RebalanceMs, Classic: &c.Classic}
	s.Topics, owned, err = g.decodeSubscription(c.Protocols[0].Metadata)
	return s, owned, err
}

// Upgrade returns the group that continues a classic group of consumers, and appends its records. If the members cannot
// be converted it appends nothing, and the error says why.
func Upgrade(h Host, generation int32, members []ClassicMember) (*Group, error) {
	g := New(h)
	g.epoch.Epoch, g.target.Epoch = generation, generation
	converted, reported := make([]Member, len(members)), make([][]Partition, len(members))
	taken := Owned{}
	take := func(partitions []Partition) Owned {
		owned := Owned{}
		for _, p := range partitions {
			if !taken.has(p) {
				taken[p], owned[p] = generation, generation
			}
		}
		return owned
	}
	for i, c := range members {
		s, owned, badSubscription := g.parse(c)
		assigned, badAssignment := g.decodeAssignment(c)
		if err := errors.Join(badSubscription, badAssignment); err != nil {
			return nil, fmt.Errorf("member %s: %w", c.ID, err)
		}
		converted[i], reported[i] = Member{ID: c.ID, Subscription: s, Epoch: generation, Assigned: take(assigned)}, owned
	}
	for i, m := range converted {
		// In the middle of a rebalance a cooperative member still owns what it reported when it joined.
		if unassigned := take(reported[i]); len(members[i].Assignment) == 0 {
			m.Assigned = unassigned
		} else if len(unassigned) > 0 {
			m.Phase, m.Revoking = Unrevoked, unassigned
		}
		m.Target = m.Assigned.Sorted()
		for _, r := range m.records() {
			g.Apply(r)
		}
	}
	for _, r := range g.Records() {
		h.Append(r)
	}
	g.Loaded()
	return g, nil
}

// Join handles a JoinGroup and returns the member's generation. fresh says that the caller has just made the member id.
func (g *Group) Join(c ClassicMember, fresh bool) (generation int32, err error) {
	s, owned, err := g.parse(c)
	if err != nil || !slices.ContainsFunc(c.Protocols, func(p Protocol) bool { return g.allSupport(p.Name) }) {
		return -1, ErrInconsistentProtocol
	}
	if c.InstanceID != "" && !fresh {
		if _, err := g.find(c.ID, c.InstanceID); err != nil {
			return -1, err
		}
	}
	m, isNew, err := g.admit(c.ID, c.InstanceID)
	if err != nil {
		return -1, err
	}
	g.refresh(g.subscribe(m, s, isNew))
	g.assign()
	g.reconcile(m, owned)
	g.touch(m)
	g.startDeadline(m)
	return m.Epoch, nil
}

// allSupport keeps a protocol common to all classic members, so that the group can return to it.
func (g *Group) allSupport(protocol string) bool {
	return !slices.ContainsFunc(g.ordered, func(m *member) bool {
		return m.Classic != nil && !slices.ContainsFunc(m.Classic.Protocols, func(p Protocol) bool { return p.Name == protocol })
	})
}

func (g *Group) findClassic(id, instance string, generation int32) (*member, error) {
	m, err := g.find(id, instance)
	switch {
	case err != nil:
		return nil, err
	case m.Classic == nil:
		return nil, ErrUnknownMember
	case m.Epoch != generation:
		return nil, ErrIllegalGeneration
	}
	g.touch(m)
	return m, nil
}

// Sync handles a SyncGroup and returns the member's protocol and encoded assignment.
func (g *Group) Sync(id, instance string, generation int32) (protocol string, assignment []byte, err error) {
	m, err := g.findClassic(id, instance, generation)
	if err != nil {
		return "", nil, err
	}
	if m.Epoch < g.epoch.Epoch && m.Phase != Unrevoked {
		return "", nil, ErrRebalancing
	}
	g.host.Timers.Stop(&m.deadline)
	return m.Classic.Protocols[0].Name, g.EncodeAssignment(m.Assigned), nil
}

// ClassicHeartbeat handles a Heartbeat.
func (g *Group) ClassicHeartbeat(id, instance string, generation int32) error {
	m, err := g.findClassic(id, instance, generation)
	if err != nil {
		return err
	}
	g.refresh(false)
	released := m.Phase == Unreleased &&
		!slices.ContainsFunc(m.Target, func(p Partition) bool { return g.owners[p] > 0 && !m.Assigned.has(p) })
	if m.Epoch == g.epoch.Epoch && m.Phase != Unrevoked && !released {
		return nil
	}
	if !m.deadline.IsSet() {
		g.startDeadline(m)
	}
	return ErrRebalancing
}
